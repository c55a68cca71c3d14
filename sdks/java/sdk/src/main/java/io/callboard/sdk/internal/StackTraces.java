package io.callboard.sdk.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.ArrayList;
import java.util.List;

/** Exceptions as text, for the operators of a node. */
final class StackTraces {
  /** What a node keeps of a stack trace. */
  private static final int BYTES_MAX = 8 * 1024;
  /** Of a chain that is too long for it, the first exceptions and the last cause are shown. */
  private static final int EXCEPTIONS_MAX = 6;

  private static final String CUT = " [...]";

  private StackTraces() {}

  /** The trace as Java prints it. Where that is more than a node keeps, each cause keeps its message and innermost frames. */
  static String of(Throwable thrown) {
    StringWriter printed = new StringWriter();
    try {
      thrown.printStackTrace(new PrintWriter(printed));
    } catch (RuntimeException | StackOverflowError e) {
      // Methods of an exception are the user's code, and the turn has its answer with what was printed so far.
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

  /** The beginning of a text in whole characters. Halves of surrogate pairs, which no protobuf string holds, are replaced. */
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
