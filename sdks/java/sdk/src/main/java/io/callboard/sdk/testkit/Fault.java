package io.callboard.sdk.testkit;

/** A failure that a test injects into a call. */
public enum Fault {
  /** No failure. */
  NONE,
  /** The host is lost before the turn commits, and the turn is retried as its next attempt. */
  BEFORE_COMMIT,
  /** The turn commits but its reply is lost, so the call fails with OUTCOME_UNKNOWN. */
  AFTER_COMMIT,
  /** Every attempt loses its host, so the call fails with TURN_CRASHED_HOST. */
  CRASHED_HOST
}
