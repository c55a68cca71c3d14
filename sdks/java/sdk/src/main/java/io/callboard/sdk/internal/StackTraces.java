package io.callboard.sdk.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.ArrayList;
import java.util.List;

/** Formats stack traces to send to the node. */
final class StackTraces {
  /** The maximum size of a stack trace that a node stores. */
  private static final int BYTES_MAX = 8 * 1024;
  /** The maximum number of exceptions in a truncated trace. The first exceptions and the root cause are kept. */
  private static final int EXCEPTIONS_MAX = 6;

  private static final String CUT = " [...]";

  private StackTraces() {}

  /**
   * Returns the trace as Java prints it. If it exceeds the size limit, each cause is truncated to its message and
   * innermost frames.
   */
  static String of(Throwable thrown) {
    StringWriter printed = new StringWriter();
    try {
      thrown.printStackTrace(new PrintWriter(printed));
    } catch (RuntimeException | StackOverflowError e) {
      // An exception's methods are user code. If they throw, use the text that was printed so far.
    }
    String whole = printed.toString();
    if (bytes(whole) <= BYTES_MAX) {
      return head(whole, BYTES_MAX);
    }
    List<String> parts = new ArrayList<>(List.of(whole.split("(?=\nCaused by: )")));
    if (parts.size() > EXCEPTIONS_MAX) {
      parts.subList(EXCEPTIONS_MAX - 1, parts.size() - 1).clear();
    }
    StringBuilder text = new StringBuilder();
    parts.forEach(part -> text.append(shortened(part, BYTES_MAX / parts.size())));
    return text.toString();
  }

  private static String shortened(String part, int bytes) {
    int frames = part.indexOf("\n\tat ");
    if (frames < 0) {
      return head(part, bytes);
    }
    String message = head(part.substring(0, frames), bytes / 2);
    return message + head(part.substring(frames), bytes - bytes(message));
  }

  /** Truncates text at a character boundary. Replaces unpaired surrogates, which a protobuf string cannot contain. */
  private static String head(String text, int bytes) {
    byte[] encoded = text.getBytes(UTF_8);
    if (encoded.length <= bytes) {
      return new String(encoded, UTF_8);
    }
    int end = bytes - CUT.length();
    while ((encoded[end] & 0xC0) == 0x80) {
      end--;
    }
    return new String(encoded, 0, end, UTF_8) + CUT;
  }

  private static int bytes(String text) {
    return text.getBytes(UTF_8).length;
  }
}
