package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.type.v1.Payload;
import java.io.IOException;
import java.util.HashMap;
import java.util.Iterator;
import java.util.Map;

/** Finds the path at which two encoded values differ. */
public final class JsonDiff {
  private JsonDiff() {}

  /**
   * Finds where two values differ. Two kinds of change are ignored: a reordered list, and new empty
   * entries in a map, which a lookup with {@code computeIfAbsent} can create.
   *
   * @param before the earlier value
   * @param after the later value
   * @return a path such as {@code .items[2]}, an empty string if the whole value differs, or null
   *     if there is no relevant difference
   */
  public static String between(Payload before, Payload after) {
    if (!MediaType.bare(before.getContentType()).equals("application/json")) {
      return "";
    }
    try {
      return between(ExactJson.MAPPER.readTree(before.getData().newInput()), ExactJson.MAPPER.readTree(after.getData().newInput()));
    } catch (IOException e) {
      throw new IllegalStateException("failed to parse JSON that was just written", e);
    }
  }

  private static String between(JsonNode before, JsonNode after) {
    if (before.equals(after)) {
      return null;
    }
    if (before.isArray() && after.isArray() && before.size() == after.size()) {
      return counted(before).equals(counted(after)) ? null : inElements(before, after);
    }
    return before.isObject() && after.isObject() ? inFields(before, after) : "";
  }

  private static String inElements(JsonNode before, JsonNode after) {
    for (int i = 0; i < before.size(); i++) {
      String path = between(before.get(i), after.get(i));
      if (path != null) {
        return "[" + i + "]" + path;
      }
    }
    return null;
  }

  private static String inFields(JsonNode before, JsonNode after) {
    for (Map.Entry<String, JsonNode> member : before.properties()) {
      JsonNode now = after.get(member.getKey());
      String path = now == null ? "" : between(member.getValue(), now);
      if (path != null) {
        return "." + member.getKey() + path;
      }
    }
    for (Map.Entry<String, JsonNode> member : after.properties()) {
      if (!before.has(member.getKey()) && !isEmpty(member.getValue())) {
        return "." + member.getKey();
      }
    }
    return null;
  }

  /** Counts the elements of a list, so that lists can be compared regardless of order. */
  private static Map<JsonNode, Integer> counted(JsonNode list) {
    Map<JsonNode, Integer> counts = new HashMap<>();
    list.forEach(element -> counts.merge(element, 1, Integer::sum));
    return counts;
  }

  private static boolean isEmpty(JsonNode value) {
    for (Iterator<JsonNode> members = value.elements(); members.hasNext(); ) {
      if (!isEmpty(members.next())) {
        return false;
      }
    }
    return value.isContainerNode() || value.isNull() || value.asText().isEmpty()
        || value.isNumber() && value.decimalValue().signum() == 0
        || value.isBoolean() && !value.booleanValue();
  }
}
