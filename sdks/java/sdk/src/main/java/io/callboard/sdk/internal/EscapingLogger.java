package io.callboard.sdk.internal;

import java.text.MessageFormat;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.ResourceBundle;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A logger that escapes control characters. Actor keys, action names and error messages come from callers, and could
 * otherwise forge a log line or send escape sequences to the reader's terminal.
 */
public final class EscapingLogger implements System.Logger {
  /**
   * Matches the characters to escape: Unicode line separators, text direction overrides, and all
   * control characters except the tab.
   */
  private static final Pattern UNSAFE = Pattern.compile("[\\x00-\\x08\\x0a-\\x1f\\x7f-\\x9f\\x{2028}-\\x{202e}\\x{2066}-\\x{2069}]");

  private final System.Logger base;

  /** Creates a logger that writes to the system logger with this name. */
  public EscapingLogger(String name) {
    this.base = System.getLogger(name);
  }

  @Override
  public String getName() {
    return base.getName();
  }

  @Override
  public boolean isLoggable(Level level) {
    return base.isLoggable(level);
  }

  @Override
  public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
    if (base.isLoggable(level)) {
      // Copy the exception only if it needs escaping, because error trackers rely on its class.
      base.log(level, escaped(message), isUnsafe(thrown, identitySet()) ? copy(thrown, identitySet()) : thrown);
    }
  }

  @Override
  public void log(Level level, ResourceBundle bundle, String format, Object... params) {
    if (base.isLoggable(level)) {
      base.log(level, escaped(params == null || params.length == 0 ? format : MessageFormat.format(format, params)));
    }
  }

  private static String escaped(String text) {
    return UNSAFE
        .matcher(String.valueOf(text))
        .replaceAll(
            found -> {
              char one = found.group().charAt(0);
              return Matcher.quoteReplacement(one == '\n' ? "\\n" : "\\u" + String.format("%04x", (int) one));
            });
  }

  private static boolean isUnsafe(Throwable thrown, Set<Throwable> seen) {
    if (thrown == null || !seen.add(thrown)) {
      return false;
    }
    for (Throwable suppressed : thrown.getSuppressed()) {
      if (isUnsafe(suppressed, seen)) {
        return true;
      }
    }
    return UNSAFE.matcher(textOf(thrown)).find() || isUnsafe(thrown.getCause(), seen);
  }

  private static Throwable copy(Throwable thrown, Set<Throwable> seen) {
    if (thrown == null || !seen.add(thrown)) {
      return null;
    }
    Throwable copy = new Escaped(escaped(textOf(thrown)), copy(thrown.getCause(), seen));
    copy.setStackTrace(thrown.getStackTrace());
    for (Throwable suppressed : thrown.getSuppressed()) {
      Throwable inner = copy(suppressed, seen);
      if (inner != null) {
        copy.addSuppressed(inner);
      }
    }
    return copy;
  }

  private static String textOf(Throwable thrown) {
    try {
      return String.valueOf(thrown.toString());
    } catch (RuntimeException | StackOverflowError e) {
      // Fall back to the class name. An exception's methods are user code and may throw, which must
      // not prevent the turn's result from being sent.
      return thrown.getClass().getName();
    }
  }

  private static Set<Throwable> identitySet() {
    return Collections.newSetFromMap(new IdentityHashMap<>());
  }

  /** A stand-in exception that prints the original's class name and escaped message. */
  private static final class Escaped extends Exception {
    private static final long serialVersionUID = 1L;

    Escaped(String text, Throwable cause) {
      super(text, cause);
    }

    @Override
    public String toString() {
      return getMessage();
    }
  }
}
