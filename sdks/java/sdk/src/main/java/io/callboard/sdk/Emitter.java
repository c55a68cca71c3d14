package io.callboard.sdk;

/**
 * Sends the messages of a streaming action. Valid until the action returns.
 *
 * @param <O> the type of the messages
 */
@FunctionalInterface
public interface Emitter<O> {
  /**
   * Sends a message. Blocks while the reader is too slow; the time spent blocked does not count toward the turn
   * timeout.
   *
   * @param message the message
   * @throws java.util.concurrent.CancellationException if the turn is cancelled; the action should not catch this
   *     exception
   * @throws CallException if the message is too large
   */
  void emit(O message);
}
