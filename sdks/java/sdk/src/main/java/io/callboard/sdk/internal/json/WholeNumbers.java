package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.math.BigDecimal;

/** Normalizes whole numbers that are written with a zero fraction, such as 2.0. */
final class WholeNumbers {
  private WholeNumbers() {}

  /** Converts numbers such as 2.0 to integers, in place. Returns the tree, or null if the tree has no such number. */
  static JsonNode in(JsonNode tree) {
    if (tree.isBigDecimal()) {
      BigDecimal number = tree.decimalValue().stripTrailingZeros();
      // Limit the exponent, because expanding a short input such as 1e999999999 would exhaust memory.
      return number.scale() > 0 || number.scale() < -1_000
          ? null
          : JsonNodeFactory.instance.numberNode(number.toBigInteger());
    }
    boolean found = false;
    if (tree instanceof ObjectNode object) {
      for (var member : object.properties()) {
        JsonNode whole = in(member.getValue());
        if (whole != null) {
          member.setValue(whole);
          found = true;
        }
      }
    } else if (tree instanceof ArrayNode array) {
      for (int i = 0; i < array.size(); i++) {
        JsonNode whole = in(array.get(i));
        if (whole != null) {
          array.set(i, whole);
          found = true;
        }
      }
    }
    return found ? tree : null;
  }
}
