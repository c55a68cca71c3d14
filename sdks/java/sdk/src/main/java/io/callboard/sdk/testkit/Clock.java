package io.callboard.sdk.testkit;

import java.time.Duration;
import java.time.Instant;
import java.time.InstantSource;

/** The simulated clock of a test kit. It advances only when the test calls {@link #advance}. */
public final class Clock implements InstantSource {
  private final TestEnvironment environment;
  private Instant now = Instant.parse("2026-01-01T00:00:00Z");

  Clock(TestEnvironment environment) {
    this.environment = environment;
  }

  /** Returns the current simulated time, which is the time that actions see. */
  @Override
  public Instant instant() {
    return now;
  }

  void set(Instant to) {
    now = to;
  }

  /**
   * Advances the time. Along the way, delivers one-way calls and fires timers in the order in which they become due,
   * and deactivates actors whose idle timeout expires.
   *
   * @param duration how far to advance; must not be negative
   */
  public void advance(Duration duration) {
    if (duration.isNegative()) {
      throw new IllegalArgumentException("the clock cannot move backwards: " + duration);
    }
    environment.advance(now.plus(duration));
  }
}
