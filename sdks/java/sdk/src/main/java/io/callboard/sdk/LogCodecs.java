package io.callboard.sdk;

import java.util.Arrays;
import java.util.Collection;
import java.util.Map;
import java.util.stream.Stream;

/** Chooses the codec for a log entry that is appended without one. */
final class LogCodecs {
  private static final ClassValue<Codec<?>> BY_CLASS =
      new ClassValue<>() {
        @Override
        protected Codec<?> computeValue(Class<?> type) {
          // The runtime classes of collections are often private, so they cannot be decoded.
          if (Map.class.isAssignableFrom(type) || Collection.class.isAssignableFrom(type)) {
            return Codecs.json(Object.class);
          }
          return Codecs.of(sealedRoot(type));
        }
      };

  private LogCodecs() {}

  @SuppressWarnings("unchecked") // The codec is for the entry's own class or one of its supertypes.
  static Codec<Object> of(Object entry) {
    return (Codec<Object>) BY_CLASS.get(entry == null ? Object.class : entry.getClass());
  }

  /** Only the codec of a sealed type writes the name of the subtype, without which the entry could not be read. */
  private static Class<?> sealedRoot(Class<?> type) {
    return Stream.<Class<?>>concat(Stream.ofNullable(type.getSuperclass()), Arrays.stream(type.getInterfaces()))
        .filter(parent -> parent.isSealed() && !parent.getName().startsWith("java."))
        .findFirst()
        .<Class<?>>map(LogCodecs::sealedRoot)
        .orElse(type);
  }
}
