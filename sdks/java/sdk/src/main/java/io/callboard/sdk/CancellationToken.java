package io.callboard.sdk;

import java.time.Duration;
import java.util.concurrent.CancellationException;

/**
 * Notifies an action that its turn was cancelled. Cancellation is cooperative. If the action then
 * throws, the turn is reported as cancelled and its changes are discarded. If the action returns
 * normally instead, the turn is committed, unless the node rejects the result.
 */
public interface CancellationToken {
  /**
   * Returns whether the turn was cancelled.
   *
   * @return true once the turn is cancelled
   */
  boolean isCancelled();

  /**
   * Throws if the turn was cancelled.
   *
   * @throws CancellationException if the turn was cancelled
   */
  void throwIfCancelled();

  /**
   * Registers a callback that runs when the turn is cancelled, or immediately if the turn is already cancelled. The
   * callback runs on an SDK thread and must not block. Use {@code onCancel(Thread.currentThread()::interrupt)} to
   * interrupt blocking code.
   *
   * @param callback the callback
   */
  void onCancel(Runnable callback);

  /**
   * Sleeps until the duration has elapsed or the turn is cancelled.
   *
   * @param duration how long to sleep
   * @throws CancellationException if the turn is cancelled before the duration has elapsed
   */
  void sleep(Duration duration);
}
