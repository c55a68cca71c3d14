package io.callboard.sdk.internal;

import java.util.Locale;
import java.util.function.UnaryOperator;
import java.util.regex.Pattern;

/** Reads the CALLBOARD_* environment variables. */
public final class Environment {
  private static final Pattern QUOTED = Pattern.compile("\"[^\"]*\"|'[^']*'");
  private static final Pattern PADDING = Pattern.compile("^[\\p{javaWhitespace}\\uFEFF]+|[\\p{javaWhitespace}\\uFEFF]+$");

  private Environment() {}

  /**
   * Returns the value of a variable without surrounding whitespace and quotes. Env files often leave these in:
   * {@code docker --env-file} keeps the quotes, and a shell keeps the carriage return and the byte order mark of a
   * Windows file.
   *
   * @param name the variable
   * @param environment looks up a variable by name
   * @return the value, or null if the variable is unset or blank
   */
  public static String variable(String name, UnaryOperator<String> environment) {
    return clean(environment.apply(name));
  }

  /**
   * Removes the surrounding whitespace and quotes from a value that a framework has read from the environment.
   *
   * @param given the value, or null
   * @return the value, or null if it is null or blank
   */
  public static String clean(String given) {
    String value = given == null ? "" : trim(given);
    if (QUOTED.matcher(value).matches()) {
      value = trim(value.substring(1, value.length() - 1));
    }
    return value.isEmpty() ? null : value;
  }

  /**
   * Returns whether a client routes its calls.
   *
   * @param option the program's choice, or null to read CALLBOARD_ROUTING
   * @param environment looks up a variable by name
   * @return true unless routing is turned off
   * @throws IllegalArgumentException if the variable is invalid
   */
  public static boolean routing(Boolean option, UnaryOperator<String> environment) {
    if (option != null) {
      return option;
    }
    String value = variable("CALLBOARD_ROUTING", environment);
    return switch (value == null ? "on" : value.toLowerCase(Locale.ROOT)) {
      case "on", "true", "1", "yes" -> true;
      case "off", "false", "0", "no" -> false;
      default -> throw new IllegalArgumentException("CALLBOARD_ROUTING must be on or off, not \"" + value + "\"");
    };
  }

  private static String trim(String text) {
    return PADDING.matcher(text).replaceAll("");
  }
}
