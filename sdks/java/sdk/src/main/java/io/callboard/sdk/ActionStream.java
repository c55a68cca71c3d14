package io.callboard.sdk;

import java.util.Iterator;

/**
 * The messages of a streaming action, a live query or a followed log. The stream can be iterated once, by one thread at
 * a time.
 *
 * <pre>{@code
 * try (ActionStream<Line> lines = journal.tail(range)) {
 *   for (Line line : lines) { ... }
 * }
 * }</pre>
 *
 * @param <O> the type of the messages
 */
public interface ActionStream<O> extends Iterator<O>, Iterable<O>, AutoCloseable {
  /**
   * Waits for the next message.
   *
   * @return false once the turn has committed, or the stream is closed
   * @throws CallException if the call fails
   * @throws java.util.concurrent.CancellationException if the thread is interrupted, which closes the stream
   */
  @Override
  boolean hasNext();

  @Override
  default Iterator<O> iterator() {
    return this;
  }

  /**
   * Cancels the action if it is still running. A stream that a {@link Client} returned may be closed from any thread.
   */
  @Override
  void close();
}
