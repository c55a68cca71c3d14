package io.callboard.sdk;

import java.time.Duration;
import java.util.List;

/**
 * The retry policy for one-way calls (tells, delayed calls and scheduled calls). A call is retried
 * if its action throws an unexpected exception, or an error marked with
 * {@link ActorError#tryAgain()}. If the last attempt fails, the call becomes a dead letter. A
 * policy is immutable.
 *
 * @param attempts the total number of attempts; 1 disables retries
 * @param pause the delay after the first attempt; it doubles after each further attempt
 * @param maxPause the maximum delay
 * @param reasons the additional {@link ActorError} reasons to retry
 */
public record RetryPolicy(int attempts, Duration pause, Duration maxPause, List<String> reasons) {
  /** The default policy: 10 attempts, delays from one second to one minute, and no additional reasons. */
  public static final RetryPolicy DEFAULT =
      new RetryPolicy(10, Duration.ofSeconds(1), Duration.ofMinutes(1), List.of());

  /** Validates the number of attempts and the delays. */
  public RetryPolicy {
    if (attempts < 1 || attempts > 1_000) {
      throw new IllegalArgumentException("attempts must be between 1 and 1,000, got " + attempts);
    }
    if (pause.toMillis() < 1 || maxPause.compareTo(pause) < 0) {
      throw new IllegalArgumentException("pause must be at least 1 ms and at most maxPause, got " + pause + ", " + maxPause);
    }
    reasons = List.copyOf(reasons);
  }

  /**
   * Sets the number of attempts.
   *
   * @param attempts the total number, including the first attempt
   * @return the modified policy
   */
  public RetryPolicy withAttempts(int attempts) {
    return new RetryPolicy(attempts, pause, maxPause, reasons);
  }

  /**
   * Sets the delays between attempts.
   *
   * @param first the delay after the first attempt
   * @param longest the maximum delay
   * @return the modified policy
   */
  public RetryPolicy withPause(Duration first, Duration longest) {
    return new RetryPolicy(attempts, first, longest, reasons);
  }

  /**
   * Sets additional application errors that are retried.
   *
   * @param reasons up to 32 {@link ActorError} reasons
   * @return the modified policy
   */
  public RetryPolicy withReasons(String... reasons) {
    return new RetryPolicy(attempts, pause, maxPause, List.of(reasons));
  }
}
