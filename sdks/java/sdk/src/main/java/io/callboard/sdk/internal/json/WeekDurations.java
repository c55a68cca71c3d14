package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.deser.DeserializationProblemHandler;
import java.time.DateTimeException;
import java.time.Duration;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads ISO 8601 durations with weeks, such as "P2W". Other SDKs write them, but {@link Duration#parse} rejects them. */
final class WeekDurations extends DeserializationProblemHandler {
  private static final Pattern WEEKS = Pattern.compile("([+-]?)P([+-]?\\d{1,9})W(.*)");

  @Override
  public Object handleWeirdStringValue(DeserializationContext context, Class<?> type, String text, String failure) {
    Matcher parts = WEEKS.matcher(text);
    if (type != Duration.class || !parts.matches()) {
      return NOT_HANDLED;
    }
    try {
      Duration rest = parts.group(3).isEmpty() ? Duration.ZERO : Duration.parse("P" + parts.group(3));
      Duration whole = rest.plusDays(7 * Long.parseLong(parts.group(2)));
      return parts.group(1).equals("-") ? whole.negated() : whole;
    } catch (DateTimeException | ArithmeticException e) {
      return NOT_HANDLED;
    }
  }
}
