package io.callboard.sdk;

import java.time.Duration;

/**
 * The settings of the stored records of a durable type's turns.
 *
 * @param maxAge how long records are kept; zero for 30 days
 * @param payloads whether the argument and the reply are stored too
 */
public record CallHistory(Duration maxAge, boolean payloads) {
  /** Keeps records without payloads for 30 days. */
  public static final CallHistory DEFAULT = new CallHistory(Duration.ZERO, false);

  /** Validates the age. */
  public CallHistory {
    if (!maxAge.isZero() && maxAge.toMillis() < 1) {
      throw new IllegalArgumentException("the age of a call history must be zero or at least 1 ms, got " + maxAge);
    }
  }

  /** Sets how long records are kept. */
  public CallHistory withMaxAge(Duration age) {
    return new CallHistory(age, payloads);
  }

  /** Stores the argument and the reply too. */
  public CallHistory withPayloads() {
    return new CallHistory(maxAge, true);
  }
}
