package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.Map;
import java.util.regex.Pattern;

/**
 * Guesses whether a turn modified a JSON object or replaced it with a different object. A modified
 * object keeps its unknown fields, but a replacement must not inherit them. The guess is based on
 * the known fields.
 */
final class ObjectIdentity {
  private static final String TYPE = "@type";
  private static final Pattern ID_LIKE = Pattern.compile("@type|id|key|uuid|.*([a-z0-9]I[dD]|[_-]id)");

  private ObjectIdentity() {}

  /**
   * Returns whether the two values appear to be the same object. This requires that no id field has
   * changed, and that at least one field is unchanged. Common values such as 0 and null do not
   * count as evidence.
   *
   * @param before the value before the turn
   * @param after the value after the turn
   */
  static boolean isSameValue(JsonNode before, JsonNode after) {
    if (before.equals(after)) {
      return true;
    }
    if (before instanceof ObjectNode one && after instanceof ObjectNode other) {
      return isObject(one, other);
    }
    return before instanceof ArrayNode one && after instanceof ArrayNode other && isArray(one, other);
  }

  /**
   * Returns whether a field's value was modified instead of replaced. This is like {@link #isSameValue},
   * with one more case: an object that has only one known field. Such an object has no other fields
   * to compare, so it counts as modified unless the changed field is an id.
   */
  static boolean isSameFieldValue(JsonNode before, JsonNode after) {
    return isSameValue(before, after)
        || before.size() == 1
            && after.size() == 1
            && before.fieldNames().next().equals(after.fieldNames().next())
            && !ID_LIKE.matcher(before.fieldNames().next()).matches();
  }

  private static boolean isObject(ObjectNode before, ObjectNode after) {
    boolean kept = false;
    for (Map.Entry<String, JsonNode> member : before.properties()) {
      JsonNode was = member.getValue();
      JsonNode is = after.get(member.getKey());
      if (ID_LIKE.matcher(member.getKey()).matches() && !was.equals(is)) {
        return false;
      }
      // Many objects share a type, so an equal "@type" is no evidence that this is the same object.
      kept = kept || is != null && !isDefault(was) && !member.getKey().equals(TYPE) && isSameValue(was, is);
    }
    return kept;
  }

  private static boolean isArray(ArrayNode before, ArrayNode after) {
    if (!UnknownFieldMerger.hasObjects(before)) {
      return false;
    }
    int[] origins = UnknownFieldMerger.origins(before, after);
    for (int i = 0; i < origins.length; i++) {
      if (origins[i] >= 0 && !isDefault(after.get(i)) && isSameValue(before.get(origins[i]), after.get(i))) {
        return true;
      }
    }
    return false;
  }

  /**
   * Returns true for null, booleans, zero and empty values. Unrelated objects often share these
   * values, so a match does not suggest that two objects are the same.
   */
  private static boolean isDefault(JsonNode value) {
    return switch (value.getNodeType()) {
      case NULL, MISSING, BOOLEAN -> true;
      case NUMBER -> value.decimalValue().signum() == 0;
      case STRING -> value.textValue().isEmpty();
      default -> value.isContainerNode() && value.isEmpty();
    };
  }
}
