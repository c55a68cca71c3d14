package io.callboard.sdk.internal;

import com.fasterxml.jackson.core.JacksonException;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.exc.MismatchedInputException;
import com.google.protobuf.InvalidProtocolBufferException;
import io.callboard.sdk.internal.json.InvalidValueException;
import java.io.CharConversionException;
import java.io.UncheckedIOException;
import java.net.MalformedURLException;
import java.net.URISyntaxException;
import java.text.ParseException;
import java.time.DateTimeException;
import java.util.List;
import java.util.NoSuchElementException;

/**
 * Decides whether the error for an undecodable argument may include the exception's text. Any
 * caller can read that error, and the text of an unexpected exception may contain addresses or
 * secrets.
 */
final class DecodeFailures {
  /** The exceptions that constructors, setters and parsers conventionally throw for an invalid value. */
  private static final List<Class<? extends Throwable>> INVALID_VALUE =
      List.of(
          IllegalArgumentException.class,
          NullPointerException.class,
          ArithmeticException.class,
          ClassCastException.class,
          IndexOutOfBoundsException.class,
          NoSuchElementException.class,
          DateTimeException.class,
          AssertionError.class,
          ParseException.class,
          URISyntaxException.class,
          MalformedURLException.class,
          CharConversionException.class,
          JacksonException.class,
          InvalidProtocolBufferException.class);

  private DecodeFailures() {}

  /**
   * Returns the underlying exception of a decode failure, or null if that exception merely reports an invalid value.
   */
  static Throwable unexpected(Throwable thrown) {
    if (isWrapper(thrown)) {
      return unexpected(thrown.getCause());
    }
    return INVALID_VALUE.stream().anyMatch(type -> type.isInstance(thrown)) ? null : thrown;
  }

  /**
   * Describes a failure that an {@link #unexpected} exception caused. The description names the
   * exception's class but omits its message.
   */
  static String redacted(Throwable thrown) {
    String path = "";
    Throwable cause = thrown;
    for (; isWrapper(cause); cause = cause.getCause()) {
      if (path.isEmpty() && cause instanceof JsonMappingException mapping) {
        path = InvalidValueException.path(mapping);
      }
    }
    return "value" + path + ": " + cause.getClass().getSimpleName() + " was thrown; the host's log has the details";
  }

  private static boolean isWrapper(Throwable thrown) {
    Throwable cause = thrown.getCause();
    if (cause == null || thrown instanceof MismatchedInputException) {
      return false;
    }
    // Jackson wraps the exceptions of the user's code, and the JSON codec wraps Jackson's.
    return thrown instanceof JsonMappingException
        || (thrown instanceof IllegalArgumentException && cause instanceof JsonMappingException)
        || thrown instanceof UncheckedIOException
        || thrown.getClass() == RuntimeException.class;
  }
}
