package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JacksonException;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.exc.InvalidFormatException;
import com.fasterxml.jackson.databind.exc.MismatchedInputException;
import io.callboard.sdk.Codec;
import io.callboard.type.v1.Payload;
import java.time.LocalDate;
import java.util.Arrays;

/** Reports a value that cannot be encoded or decoded faithfully. The message has the path, the reason and a remedy. */
public final class InvalidValueException extends IllegalArgumentException {
  private static final long serialVersionUID = 1L;

  private final String path;
  private final String why;

  InvalidValueException(String path, String why, Throwable cause) {
    this("value", path, why, cause);
  }

  private InvalidValueException(String root, String path, String why, Throwable cause) {
    super(root + path + ": " + why, cause);
    this.path = path;
    this.why = why;
  }

  /** Converts a Jackson exception, keeping its path. */
  static InvalidValueException of(JacksonException thrown) {
    String path = thrown instanceof JsonMappingException mapping ? path(mapping) : "";
    String message = thrown instanceof MismatchedInputException mismatch ? correctionHint(mismatch) : null;
    if (message == null) {
      message = String.valueOf(thrown.getOriginalMessage());
    }
    int end = message.indexOf('\n');
    return new InvalidValueException(path, end < 0 ? message : message.substring(0, end), thrown);
  }

  /**
   * Returns the path at which Jackson failed.
   *
   * @param thrown Jackson's exception
   * @return for example {@code ".items[2]"}; empty for the whole value
   */
  public static String path(JsonMappingException thrown) {
    StringBuilder path = new StringBuilder();
    for (JsonMappingException.Reference step : thrown.getPath()) {
      path.append(step.getFieldName() == null ? "[" + step.getIndex() + "]" : "." + step.getFieldName());
    }
    return path.toString();
  }

  /**
   * Returns a message that tells the caller how to correct the value. It replaces those Jackson
   * messages that only suggest changing Jackson's settings. Returns null for all other errors.
   */
  private static String correctionHint(MismatchedInputException mismatch) {
    Class<?> type = mismatch.getTargetType();
    Object value = mismatch instanceof InvalidFormatException format ? format.getValue() : null;
    if (type != null && "".equals(value)) {
      return "\"\" is not a valid " + type.getSimpleName() + ": omit the field, or use null";
    }
    if (type == LocalDate.class) {
      return (value == null ? "this" : "\"" + value + "\"")
          + " is not a date: use a date such as \"2026-12-24\", or make the action take an Instant";
    }
    if (type != null && type.isEnum() && value instanceof Number) {
      return value + " is not a valid " + type.getSimpleName() + ": use one of the names " + Arrays.toString(type.getEnumConstants());
    }
    return null;
  }

  /**
   * Encodes a value. If that fails, the path in the error starts with the given name.
   *
   * @param codec the codec
   * @param value the value
   * @param name the name of the value, for example {@code "argument"}
   * @param <T> the type of the value
   * @return the bytes
   */
  public static <T> Payload encode(Codec<T> codec, T value, String name) {
    try {
      return codec.encode(value);
    } catch (InvalidValueException refusal) {
      throw refusal.named(name);
    }
  }

  /**
   * Returns a copy whose path starts with the given name.
   *
   * @param root for example {@code "state"}
   * @return a new exception
   */
  public InvalidValueException named(String root) {
    return new InvalidValueException(root, path, why, getCause());
  }
}
