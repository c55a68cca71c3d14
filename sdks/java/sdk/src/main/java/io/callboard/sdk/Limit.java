package io.callboard.sdk;

import io.callboard.host.v1.FlowLimit;
import java.time.Duration;

/**
 * A limit on concurrency, on rate, or on both. All runs that use the same workflow and key share it. A number of 0
 * means no limit, and an empty workflow means the run's own.
 */
public record Limit(String key, int concurrency, int rate, Duration period, String workflow) {
  /** Allows this many permits at a time. */
  public static Limit concurrency(String key, int permits) {
    return new Limit(key, permits, 0, Duration.ZERO, "");
  }

  /** Grants this many permits within any period. */
  public static Limit rate(String key, int permits, Duration period) {
    return new Limit(key, 0, permits, period, "");
  }

  FlowLimit message() {
    if (concurrency < 0 || rate < 0) {
      throw new IllegalArgumentException("the numbers of a limit must not be negative, got " + this);
    }
    FlowLimit.Builder limit = FlowLimit.newBuilder().setKey(key).setWorkflow(workflow);
    return limit.setConcurrency(concurrency).setRate(rate).setPeriodMs(Workflow.millis(period)).build();
  }
}
