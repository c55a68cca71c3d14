package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;

/** Compares a value with the result of encoding and decoding it, and reports the first difference. */
final class RoundTripCheck {
  /** The maximum length of a value in an error message. */
  private static final int SHOWN_CHARS_MAX = 60;

  /** Caches the instance fields of each class. A ClassValue does not prevent classes from being unloaded. */
  static final ClassValue<List<Field>> FIELDS =
      new ClassValue<>() {
        @Override
        protected List<Field> computeValue(Class<?> type) {
          return fields(type);
        }
      };

  private final ObjectMapper mapper;
  /** Whether the value is sent to another program, which decodes it with its own types. */
  private final boolean outgoing;

  private final Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());

  private RoundTripCheck(ObjectMapper mapper, boolean outgoing) {
    this.mapper = mapper;
    this.outgoing = outgoing;
  }

  /**
   * Compares a value with its decoded copy.
   *
   * @param was the original value
   * @param is the decoded copy
   * @param mapper the mapper that encoded the value, which determines the ignored fields
   * @param outgoing whether the value is sent to another program; if so, a record declared as Object may be decoded as a
   *     map
   * @throws InvalidValueException if part of the value would be lost or changed
   */
  static void check(Object was, Object is, ObjectMapper mapper, boolean outgoing) {
    if (was != is && (was == null || !was.equals(is))) {
      new RoundTripCheck(mapper, outgoing).compare(was, is, "");
    }
  }

  /** Throws if the decoded copy {@code is} differs from the original value {@code was}. */
  private void compare(Object was, Object is, String path) {
    if (was == is || was != null && was.equals(is) || isNothing(was) && isNothing(is)) {
      return;
    }
    if (was == null || is == null) {
      throw changed(was, is, path);
    }
    if (outgoing && isUntyped(was, is)) {
      return;
    }
    if (was instanceof Number || is instanceof Number) {
      if (!sameNumber(was, is)) {
        throw changed(was, is, path);
      }
    } else if (was instanceof JsonNode tree) {
      if (!(is instanceof JsonNode other) || !tree.equals(RoundTripCheck::order, other)) {
        throw changed(was, is, path);
      }
    } else if (was instanceof Optional<?> some && is instanceof Optional<?> other) {
      compare(some.orElse(null), other.orElse(null), path);
    } else if (was instanceof Map<?, ?> map && is instanceof Map<?, ?> other) {
      compareMaps(map, other, path);
    } else if (was instanceof Collection<?> some && is instanceof Collection<?> other) {
      compareCollections(some, other, path);
    } else if (was.getClass().isArray() && was.getClass() == is.getClass()) {
      compareArrays(was, is, path);
    } else if (was.getClass() != is.getClass()) {
      throw changed(was, is, path);
    } else if (was instanceof Pattern pattern && pattern.flags() != ((Pattern) is).flags()) {
      throw new InvalidValueException(path, "a Pattern would lose its flags: write them into the expression, as in (?i)", null);
    } else if (was instanceof Path || was.getClass().getName().startsWith("java.")) {
      // Compare by toString(), for classes without equals() such as AtomicLong or Pattern. A plain Object has no value
      // to compare.
      if (was.getClass() != Object.class && !was.toString().equals(is.toString())) {
        throw changed(was, is, path);
      }
    } else if (seen.add(was)) {
      compareFields(was, is, path);
    }
  }

  /** Returns whether a value declared as Object was decoded in its generic JSON form, such as a map. */
  private static boolean isUntyped(Object was, Object is) {
    return was instanceof JsonNode && !(is instanceof JsonNode) || is instanceof Map<?, ?> && !(was instanceof Map<?, ?>);
  }

  private void compareMaps(Map<?, ?> was, Map<?, ?> is, String path) {
    for (Map.Entry<?, ?> entry : was.entrySet()) {
      Object key = entry.getKey();
      if (!has(is, key)) {
        if (entry.getValue() == null && is.size() < was.size()) {
          continue;
        }
        Object other = is.isEmpty() ? null : is.keySet().iterator().next();
        boolean otherType = other != null && key != null && other.getClass() != key.getClass();
        throw new InvalidValueException(
            path + "." + key,
            "the key, " + named(key) + ", would be decoded " + (otherType ? "as " + named(other) : "as a different key")
                + "; declare the type of the map's keys, or use strings",
            null);
      }
      compare(entry.getValue(), is.get(key), path + "." + key);
    }
  }

  private static boolean has(Map<?, ?> map, Object key) {
    try {
      return map.containsKey(key);
    } catch (ClassCastException | NullPointerException e) {
      // Sorted maps and maps that reject null throw for a key that they cannot contain.
      return false;
    }
  }

  private void compareCollections(Collection<?> was, Collection<?> is, String path) {
    if (was instanceof Set<?> != is instanceof Set<?> || was.size() != is.size()) {
      throw changed(was, is, path);
    }
    Iterator<?> others = is.iterator();
    int index = 0;
    for (Object one : was) {
      compare(one, others.next(), path + "[" + index++ + "]");
    }
  }

  private void compareArrays(Object was, Object is, String path) {
    if (Array.getLength(was) != Array.getLength(is)) {
      throw changed(was, is, path);
    }
    for (int i = 0; i < Array.getLength(was); i++) {
      compare(Array.get(was, i), Array.get(is, i), path + "[" + i + "]");
    }
  }

  private void compareFields(Object was, Object is, String path) {
    for (Field field : FIELDS.get(was.getClass())) {
      try {
        compare(field.get(was), field.get(is), path + "." + field.getName());
      } catch (IllegalAccessException e) {
        throw new IllegalStateException(e);
      } catch (InvalidValueException refusal) {
        if (isLeftOut(was.getClass(), field)) {
          continue;
        }
        throw isOmitted(was, field) ? omitted(path + "." + field.getName(), refusal) : refusal;
      }
    }
  }

  /** Returns whether an annotation on the field, its getter or its class excludes the field from JSON. */
  private boolean isLeftOut(Class<?> type, Field field) {
    if (type.isRecord()) {
      return field.isAnnotationPresent(JsonIgnore.class);
    }
    var config = mapper.getSerializationConfig();
    var described = config.introspect(mapper.constructType(type));
    var ignored = config.getDefaultPropertyIgnorals(type, described.getClassInfo());
    Set<String> named = described.getIgnoredPropertyNames();
    return named != null && named.contains(field.getName())
        || ignored != null && ignored.findIgnoredForSerialization().contains(field.getName());
  }

  /**
   * Returns whether the mapper knows the field but did not write it, for example because it is configured to omit empty
   * values.
   */
  private boolean isOmitted(Object was, Field field) {
    for (var property : mapper.getSerializationConfig().introspect(mapper.constructType(was.getClass())).findProperties()) {
      if (property.getInternalName().equals(field.getName()) && property.couldSerialize()) {
        return mapper.valueToTree(was) instanceof ObjectNode written && !written.has(property.getName());
      }
    }
    return false;
  }

  private static InvalidValueException omitted(String path, InvalidValueException refusal) {
    String why =
        "the ObjectMapper omits this value, so it would be lost: configure it to write all values (JsonInclude.Include.ALWAYS), "
            + "or restore the value in the type's constructor";
    return new InvalidValueException(path, why, refusal);
  }

  private static List<Field> fields(Class<?> type) {
    List<Field> fields = new ArrayList<>();
    for (Class<?> one = type; one != null && !one.getName().startsWith("java."); one = one.getSuperclass()) {
      for (Field field : one.getDeclaredFields()) {
        boolean data = !field.isSynthetic() && (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0;
        // Fields in a module that is not open are inaccessible, and are not checked.
        if (data && field.trySetAccessible()) {
          fields.add(field);
        }
      }
    }
    return fields;
  }

  static boolean isNothing(Object value) {
    return value == null || value instanceof Optional<?> some && some.isEmpty()
        || value instanceof JsonNode tree && (tree.isNull() || tree.isMissingNode());
  }

  private static boolean sameNumber(Object was, Object is) {
    return was instanceof Number
        && is instanceof Number
        // Compare by value, because a number declared as Object may be decoded as another numeric class.
        && new BigDecimal(was.toString()).compareTo(new BigDecimal(is.toString())) == 0;
  }

  /** Compares JSON nodes, treating numbers as equal if their values are equal. */
  private static int order(JsonNode one, JsonNode other) {
    if (one.isNumber() && other.isNumber()) {
      return one.decimalValue().compareTo(other.decimalValue());
    }
    return one.equals(other) ? 0 : 1;
  }

  private static InvalidValueException changed(Object was, Object is, String path) {
    String back;
    if (is == null) {
      back = "would be lost: make it a record component or give it a getter and a setter, or mark it transient";
    } else if (was != null && was.getClass() != is.getClass()) {
      back = "would be decoded as " + named(is) + ": declare its type, or use a plain JSON value";
    } else if (is instanceof Collection || is instanceof JsonNode || is.getClass().isArray()) {
      back = "would be decoded with another value: make the type's constructor accept the value that its accessor returns";
    } else {
      int differsAt = Arrays.mismatch(String.valueOf(was).toCharArray(), is.toString().toCharArray());
      back = "would be decoded as " + shown(is, differsAt) + " instead of " + shown(was, differsAt)
          + ": check that its JSON format includes the whole value,"
          + " and that its constructor or setter does not change the value";
    }
    return new InvalidValueException(path, named(was) + " " + back, null);
  }

  /** Returns a part of the value's text that includes the given position. */
  private static String shown(Object value, int position) {
    String text = String.valueOf(value);
    int start = position < SHOWN_CHARS_MAX ? 0 : position - SHOWN_CHARS_MAX / 2;
    int end = Math.min(text.length(), start + SHOWN_CHARS_MAX);
    return (start > 0 ? "..." : "") + text.substring(start, end) + (end < text.length() ? "..." : "");
  }

  private static String named(Object value) {
    if (value == null) {
      return "nothing";
    }
    String name = value.getClass().getSimpleName();
    return (!name.isEmpty() && "AEIOU".indexOf(name.charAt(0)) >= 0 ? "an " : "a ")
        + (name.isEmpty() ? value.getClass().getName() : name);
  }
}
