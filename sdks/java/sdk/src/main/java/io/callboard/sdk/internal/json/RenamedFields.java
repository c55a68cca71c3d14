package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.Map;

/** Finds the fields of a stored value that a deploy has probably renamed. */
final class RenamedFields {
  /**
   * The number of notices at which the node stops comparing them. With a lower limit, a deploy that reads one more field
   * would report an unread field for the first time.
   */
  private static final int FIELDS_MAX = 256;

  private final Map<String, Collection<Object>> unknown;
  private final boolean countsRemoved;
  private final Map<String, Boolean> found = new LinkedHashMap<>();

  private RenamedFields(Map<String, Collection<Object>> unknown, boolean countsRemoved) {
    this.unknown = unknown;
    this.countsRemoved = countsRemoved;
  }

  /**
   * Returns the unknown fields that have a value, and whose objects lack another field. The value is false if the encoder
   * omits that other field, so that the writer may have known it.
   *
   * @param current the stored value after decoding and encoding it
   * @param unknown the names that the decoder has skipped, at any depth, each with the properties of its class
   * @param countsRemoved true if an object need not lack another field
   */
  static Map<String, Boolean> find(JsonNode stored, JsonNode current, Map<String, Collection<Object>> unknown, boolean countsRemoved) {
    RenamedFields search = new RenamedFields(unknown, countsRemoved);
    search.collect(stored, current);
    return search.found;
  }

  private void collect(JsonNode stored, JsonNode current) {
    for (int i = 0; stored.isArray() && i < stored.size(); i++) {
      collect(stored.get(i), current.path(i));
    }
    boolean lacksField = current.properties().stream().anyMatch(field -> !stored.has(field.getKey()));
    for (Map.Entry<String, JsonNode> field : stored.properties()) {
      String name = field.getKey();
      if (current.has(name)) {
        collect(field.getValue(), current.get(name));
      } else if (unknown.containsKey(name) && isLost(field.getValue(), stored, current) && found.size() < FIELDS_MAX) {
        if (countsRemoved || lacksField || unknown.get(name).stream().anyMatch(property -> !stored.has(property.toString()))) {
          found.merge(name, lacksField, Boolean::logicalOr);
        }
      }
    }
  }

  /** An empty value, such as false, is lost only if a new field has another default. */
  private static boolean isLost(JsonNode value, JsonNode stored, JsonNode current) {
    var defaults = current.properties().stream().filter(field -> !stored.has(field.getKey())).map(Map.Entry::getValue);
    return !isEmpty(value) || !value.isNull() && defaults.anyMatch(it -> it.isNull() || !isEmpty(it));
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
