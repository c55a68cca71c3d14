package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.type.v1.Payload;
import java.io.IOException;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/** Finds the fields that a caller has omitted, and that get another value each time they are decoded. */
public final class UnstableDefaults {
  private UnstableDefaults() {}

  /** Returns the names of such fields in {@code value}, which was just decoded from {@code sent}. It never throws. */
  public static <T> Set<String> find(JsonCodec<T> codec, Payload sent, T value) {
    Set<String> names = new TreeSet<>();
    if (value == null || value instanceof String || value instanceof Number) {
      return names;
    }
    try {
      Payload first = codec.write(value);
      Payload second = codec.write(codec.decode(sent));
      if (!first.equals(second)) {
        // A getter that reads the clock also differs between two encodings of one object, and is not a default.
        Set<String> computed = new TreeSet<>();
        collect(JsonCodec.tree(sent), JsonCodec.tree(first), JsonCodec.tree(codec.write(value)), computed);
        collect(JsonCodec.tree(sent), JsonCodec.tree(first), JsonCodec.tree(second), names);
        names.removeAll(computed);
      }
      return names;
    } catch (IOException | RuntimeException | StackOverflowError notEncodable) {
      return Set.of();
    }
  }

  private static void collect(JsonNode sent, JsonNode first, JsonNode second, Set<String> names) {
    for (int i = 0; first.isArray() && i < first.size(); i++) {
      collect(sent.path(i), first.get(i), second.path(i), names);
    }
    for (Map.Entry<String, JsonNode> field : first.properties()) {
      String name = field.getKey();
      if (sent.hasNonNull(name)) {
        collect(sent.get(name), field.getValue(), second.path(name), names);
      } else if (!field.getValue().equals(second.path(name))) {
        names.add(name);
      }
    }
  }
}
