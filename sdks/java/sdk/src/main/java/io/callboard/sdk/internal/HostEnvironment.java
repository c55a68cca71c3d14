package io.callboard.sdk.internal;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.stream.Stream;

/** Reads the CALLBOARD_HOST_* variables, which are the defaults of a host's settings. */
public final class HostEnvironment {
  private static final int CONCURRENCY_DEFAULT = 1_024;
  /** The most credits that a node accepts. */
  private static final int CONCURRENCY_MAX = 65_536;
  private static final int DRAIN_SECONDS_DEFAULT = 25;
  /** One week. */
  private static final int DRAIN_SECONDS_MAX = 604_800;

  private HostEnvironment() {}

  /**
   * Returns the default limit on concurrent turns.
   *
   * @return at least 1
   * @throws IllegalArgumentException if the variable is invalid
   */
  public static int credits() {
    return wholeNumber("CALLBOARD_HOST_CONCURRENCY", 1, CONCURRENCY_MAX, CONCURRENCY_DEFAULT);
  }

  /**
   * Returns the default drain timeout.
   *
   * @return never null
   * @throws IllegalArgumentException if the variable is invalid
   */
  public static Duration drainTimeout() {
    return Duration.ofSeconds(wholeNumber("CALLBOARD_HOST_DRAIN_SECONDS", 0, DRAIN_SECONDS_MAX, DRAIN_SECONDS_DEFAULT));
  }

  /**
   * Adds the labels that the code has not set.
   *
   * @param labels the labels from the code
   * @param version the version from the code, or null
   * @return the labels for Hello
   */
  public static Map<String, String> labels(Map<String, String> labels, String version) {
    Map<String, String> all = new LinkedHashMap<>(labels);
    all.computeIfAbsent("name", label -> variable("CALLBOARD_HOST_NAME"));
    all.computeIfAbsent("callboard.types", label -> variable("CALLBOARD_HOST_TYPES"));
    Stream.of(version, labels.get("version"), variable("CALLBOARD_HOST_VERSION"))
        .filter(named -> named != null && !named.isEmpty())
        .findFirst()
        .ifPresent(named -> all.put("version", named));
    return all;
  }

  private static int wholeNumber(String name, int min, int max, int fallback) {
    String text = variable(name);
    if (text == null) {
      return fallback;
    }
    int number = text.matches("\\+?\\d{1,9}") ? Integer.parseInt(text) : -1;
    if (number < min || number > max) {
      throw new IllegalArgumentException(name + " must be a whole number from " + min + " to " + max + ", not \"" + text + "\"");
    }
    return number;
  }

  private static String variable(String name) {
    return Environment.variable(name, System::getenv);
  }
}
