package io.callboard.sdk.testkit;

import io.callboard.sdk.internal.TurnReplies;
import io.callboard.sdk.internal.TurnToken;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Cancels an attempt of a turn when its timeout expires in real time. It uses a timer thread, because the action
 * occupies the test's thread.
 */
final class TurnDeadline {
  private static final ScheduledThreadPoolExecutor TIMER = timer();

  /** Completes when the timeout expires. */
  final CompletableFuture<Void> expired = new CompletableFuture<>();

  private final TurnToken token;
  private final TurnReplies replies;
  private final Duration turnTimeout;
  private final Duration callTimeout;
  private final long began = System.nanoTime();
  private volatile long renewed = began;
  private ScheduledFuture<?> check;
  private boolean stopped;

  TurnDeadline(TurnToken token, TurnReplies replies, Duration turnTimeout, Duration callTimeout) {
    this.token = token;
    this.replies = replies;
    this.turnTimeout = turnTimeout;
    this.callTimeout = callTimeout;
  }

  private static ScheduledThreadPoolExecutor timer() {
    ScheduledThreadPoolExecutor timer =
        new ScheduledThreadPoolExecutor(
            1,
            task -> {
              Thread thread = new Thread(task, "callboard-test-timeouts");
              thread.setDaemon(true);
              return thread;
            });
    timer.setRemoveOnCancelPolicy(true);
    return timer;
  }

  /** Cancels the turn if the timeout has expired, and otherwise schedules the next check. */
  synchronized void watch() {
    if (stopped) {
      return;
    }
    Duration left = left();
    if (left.isNegative()) {
      token.cancel();
      expired.complete(null);
    } else {
      check = TIMER.schedule(this::watch, left.toMillis() + 1, TimeUnit.MILLISECONDS);
    }
  }

  /** Restarts the turn's timeout. The caller's timeout is not affected. */
  void heartbeat() {
    renewed = System.nanoTime();
  }

  /** Stops the timer. Returns true if the attempt timed out. */
  synchronized boolean stop() {
    stopped = true;
    if (check != null) {
      check.cancel(false);
    }
    return expired.isDone() || left().isNegative();
  }

  private Duration left() {
    long since = replies.timeoutStart(renewed);
    long now = System.nanoTime();
    Duration ofTurn = turnTimeout.minusNanos(now - since);
    Duration ofCall = callTimeout.minusNanos(now - began);
    return ofTurn.compareTo(ofCall) < 0 ? ofTurn : ofCall;
  }
}
