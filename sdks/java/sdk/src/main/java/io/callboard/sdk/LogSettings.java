package io.callboard.sdk;

import java.time.Duration;

/**
 * The settings of each actor's log. Each {@code with} method returns a modified copy.
 *
 * @param maxEntries the number of entries that each actor keeps; 0 for no limit
 * @param maxAge how long entries are kept; zero for no limit
 * @param internal whether only actors and principals with the viewer role may read the log
 */
public record LogSettings(long maxEntries, Duration maxAge, boolean internal) {
  /** Keeps the entries until the actor is deleted. */
  public static final LogSettings DEFAULT = new LogSettings(0, Duration.ZERO, false);

  /** Validates the limits. */
  public LogSettings {
    if (maxEntries < 0 || !maxAge.isZero() && maxAge.toMillis() < 1) {
      throw new IllegalArgumentException(
          "the limits of a log must be zero, or at least 1 entry and 1 ms, got " + maxEntries + " and " + maxAge);
    }
  }

  /**
   * Limits the number of entries.
   *
   * @param entries the number of entries that each actor keeps
   * @return the modified settings
   */
  public LogSettings withMaxEntries(long entries) {
    return new LogSettings(entries, maxAge, internal);
  }

  /**
   * Limits the age of entries.
   *
   * @param age how long entries are kept
   * @return the modified settings
   */
  public LogSettings withMaxAge(Duration age) {
    return new LogSettings(maxEntries, age, internal);
  }

  /**
   * Lets only actors and principals with the viewer role read the log.
   *
   * @return the modified settings
   */
  public LogSettings withInternal() {
    return new LogSettings(maxEntries, maxAge, true);
  }
}
