package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.Map;
import java.util.Set;

/** Finds a field of a stored value that a deploy has probably renamed. */
final class RenamedFields {
  private RenamedFields() {}

  /**
   * Returns an unknown field that has a value, and whose object lacks another field, or null if there is none.
   *
   * @param current the stored value after decoding and encoding it, which has no field that the encoder omits
   * @param unknown the names that the decoder has skipped, at any depth
   */
  static String find(JsonNode stored, JsonNode current, Set<String> unknown) {
    String found = null;
    for (int i = 0; found == null && stored.isArray() && i < stored.size(); i++) {
      found = find(stored.get(i), current.path(i), unknown);
    }
    boolean lacksField = current.properties().stream().anyMatch(field -> !stored.has(field.getKey()));
    for (Map.Entry<String, JsonNode> field : stored.properties()) {
      String name = field.getKey();
      if (found == null && current.has(name)) {
        found = find(field.getValue(), current.get(name), unknown);
      } else if (found == null && lacksField && unknown.contains(name) && !isEmpty(field.getValue())) {
        found = name;
      }
    }
    return found;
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
