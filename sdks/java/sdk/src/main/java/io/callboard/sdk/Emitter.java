package io.callboard.sdk;

/**
 * Takes the messages of a streaming action, until the action returns.
 *
 * @param <O> the type of the messages
 */
@FunctionalInterface
public interface Emitter<O> {
  /**
   * Sends a message. Blocks while the reader is behind; that time does not count against the turn's limit.
   *
   * @param message the message
   * @throws java.util.concurrent.CancellationException if the turn is cancelled; let it pass
   * @throws CallException if the message is too large
   */
  void emit(O message);
}
