package io.callboard.sdk;

import com.fasterxml.jackson.annotation.JsonProperty;

/** The status of a {@link Saga}. */
public enum SagaStatus {
  /** The steps are running in order. */
  @JsonProperty("running")
  RUNNING,
  /** All steps succeeded. */
  @JsonProperty("done")
  DONE,
  /** A step failed, and the compensations are running in reverse order. */
  @JsonProperty("compensating")
  COMPENSATING,
  /** A step failed, and all compensations succeeded. */
  @JsonProperty("compensated")
  COMPENSATED,
  /** A compensation ran out of attempts. The saga stays in this status until {@link Saga#resume} is called. */
  @JsonProperty("failed")
  FAILED;

  /** Returns whether the saga is running or compensating. */
  boolean isInProgress() {
    return this == RUNNING || this == COMPENSATING;
  }
}
