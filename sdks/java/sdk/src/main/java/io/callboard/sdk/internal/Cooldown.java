package io.callboard.sdk.internal;

import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/** The growing period for which a client avoids a node that failed. Times come from {@link System#nanoTime}. */
final class Cooldown {
  private static final long FIRST_NANOS = TimeUnit.SECONDS.toNanos(1);
  private static final long NANOS_MAX = TimeUnit.SECONDS.toNanos(60);

  private long boundNanos;
  private long untilNanos;

  void start(long nowNanos) {
    boundNanos = Math.min(Math.max(2 * boundNanos, FIRST_NANOS), NANOS_MAX);
    untilNanos = nowNanos + boundNanos - ThreadLocalRandom.current().nextLong(boundNanos / 4);
  }

  boolean isOver(long nowNanos) {
    return boundNanos == 0 || nowNanos - untilNanos >= 0;
  }

  void reset() {
    boundNanos = 0;
  }
}
