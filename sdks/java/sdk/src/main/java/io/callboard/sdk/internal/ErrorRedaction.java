package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.util.List;
import java.util.regex.Pattern;

/** Keeps the credentials in the fields of an exception out of the journal. */
final class ErrorRedaction {
  private static final String REDACTED = "REDACTED";
  /** A key needs a qualifier, because most keys are identifiers, such as an idempotency key. */
  private static final String SECRET_NAMES = "token|jwt|secret|password|passwd|passphrase|pwd|credentials?|authorization|cookies?|signature|"
      + "(?:api|app|application|access|account|auth|client|encryption|functions|license|master|private|secret|signing|subscription)[-_]?key";
  private static final Pattern SECRET_NAME = Pattern.compile("(?i)" + SECRET_NAMES);
  private static final Pattern SECRET_FIELD = Pattern.compile("(?i)(" + SECRET_NAMES + "|auth|dsn|conn(ection)?[-_]?str(ing)?)([-_]?header|-bin)?$");
  private static final Pattern HEADER_FIELD = Pattern.compile("(?i)headers?$");
  /** The first group of each pattern precedes a secret. */
  private static final List<Pattern> SECRET_VALUES = List.of(
      Pattern.compile("(://)[^/?\\s\"]+(?=@)"),
      Pattern.compile("(?i)((?:" + SECRET_NAMES + "|[?&](?:key|sig|auth|appid))=)[^\\s&;\"]+"),
      Pattern.compile("(?i)((?:" + SECRET_NAMES + ")\"\\s*:\\s*\")(?:\\\\.|[^\"\\\\])++"),
      // A short word is not a token, as in "Bearer token expired".
      Pattern.compile("(\\bBearer )(?:[\\w.~+/-]{20}|[\\w.~+/-]*\\d)[^\\s&;\"]*"));

  private ErrorRedaction() {}

  static boolean isRedacted(JsonNode value) {
    return value.toString().contains(REDACTED);
  }

  static String redact(String text) {
    String result = text;
    for (Pattern pattern : SECRET_VALUES) {
      result = pattern.matcher(result).replaceAll("$1" + REDACTED);
    }
    return result;
  }

  /** Replaces the credentials in a field, at any depth. It changes arrays and objects in place. */
  static JsonNode redact(String name, JsonNode value) {
    return redact(value, isCredential(name, value));
  }

  private static JsonNode redact(JsonNode value, boolean isSecret) {
    if (value.isTextual() && !value.textValue().isEmpty()) {
      return TextNode.valueOf(isSecret ? REDACTED : redact(value.textValue()));
    }
    if (value instanceof ArrayNode array) {
      for (int i = 0; i < array.size(); i++) {
        array.set(i, redact(array.get(i), isSecret));
      }
    }
    value.properties().forEach(field -> field.setValue(redact(field.getValue(), isSecret || isCredential(field.getKey(), field.getValue()))));
    return value;
  }

  private static boolean isCredential(String name, JsonNode value) {
    // Headers in a list or a text have no common layout, so one credential makes all of them secret.
    return SECRET_FIELD.matcher(name).find() || !value.isObject() && HEADER_FIELD.matcher(name).find() && SECRET_NAME.matcher(value.toString()).find();
  }
}
