package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Finds the fields of a stored value that a deploy has probably renamed. */
final class RenamedFields {
  /** Limits the notices about one value. */
  private static final int FIELDS_MAX = 32;

  private RenamedFields() {}

  /**
   * Returns the unknown fields that have a value, and whose objects lack another field.
   *
   * @param current the stored value after decoding and encoding it, which has no field that the encoder omits
   * @param unknown the names that the decoder has skipped, at any depth
   */
  static List<String> find(JsonNode stored, JsonNode current, Set<String> unknown) {
    Set<String> found = new LinkedHashSet<>();
    collect(stored, current, unknown, found);
    return found.stream().limit(FIELDS_MAX).toList();
  }

  private static void collect(JsonNode stored, JsonNode current, Set<String> unknown, Set<String> found) {
    for (int i = 0; stored.isArray() && i < stored.size(); i++) {
      collect(stored.get(i), current.path(i), unknown, found);
    }
    boolean lacksField = current.properties().stream().anyMatch(field -> !stored.has(field.getKey()));
    for (Map.Entry<String, JsonNode> field : stored.properties()) {
      String name = field.getKey();
      if (current.has(name)) {
        collect(field.getValue(), current.get(name), unknown, found);
      } else if (lacksField && unknown.contains(name) && !isEmpty(field.getValue())) {
        found.add(name);
      }
    }
  }

  private static boolean isEmpty(JsonNode value) {
    return switch (value.getNodeType()) {
      case STRING -> value.textValue().isEmpty();
      case NUMBER -> value.doubleValue() == 0;
      case BOOLEAN -> !value.booleanValue();
      default -> value.isEmpty();
    };
  }
}
