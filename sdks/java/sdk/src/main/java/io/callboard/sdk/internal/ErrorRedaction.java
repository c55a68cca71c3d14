package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.util.regex.Pattern;

/** Keeps the credentials in the fields of an exception out of the journal. */
final class ErrorRedaction {
  private static final String REDACTED = "REDACTED";
  private static final String SECRET_NAMES =
      "token|secret|password|passwd|passphrase|pwd|credentials?|authorization|signature|(?:api|access|account|private|secret)[-_]?key";
  private static final Pattern TRANSPORT_FIELD = Pattern.compile("(?i)(headers?|trailers?|cookies?|request|^req|config)$");
  private static final Pattern SECRET_FIELD = Pattern.compile("(?i)(" + SECRET_NAMES + "|auth|dsn|conn(ection)?[-_]?str(ing)?)$");
  private static final Pattern USER_INFO = Pattern.compile("(?<=://)[^/?\\s\"]+(?=@)");
  private static final Pattern SECRET_VALUE = Pattern.compile("((?i:" + SECRET_NAMES + "|[?&](?:key|sig))=|\\bBearer )[^\\s&;\"]+");

  private ErrorRedaction() {}

  /** Returns whether client libraries keep credentials in such a field. Most of their exceptions have one, so its loss gets no warning. */
  static boolean isTransport(String name) {
    return TRANSPORT_FIELD.matcher(name).find();
  }

  static boolean isRedacted(JsonNode value) {
    return value.toString().contains(REDACTED);
  }

  static String redact(String text) {
    return SECRET_VALUE.matcher(USER_INFO.matcher(text).replaceAll(REDACTED)).replaceAll("$1" + REDACTED);
  }

  /** Replaces the credentials in a field, at any depth. It changes arrays and objects in place. */
  static JsonNode redact(String name, JsonNode value) {
    return redact(value, isCredential(name));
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
    value.properties().forEach(field -> field.setValue(redact(field.getValue(), isSecret || isCredential(field.getKey()))));
    return value;
  }

  private static boolean isCredential(String name) {
    return isTransport(name) || SECRET_FIELD.matcher(name).find();
  }
}
