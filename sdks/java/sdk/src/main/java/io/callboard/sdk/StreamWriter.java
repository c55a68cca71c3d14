package io.callboard.sdk;

/**
 * Writes one part of a resumable stream. If the turn or the step is repeated, its new attempt replaces the part.
 * Thread-safe.
 */
public interface StreamWriter<V> extends AutoCloseable {
  /**
   * Queues a value, or drops it if the stream was stopped. Blocks while more than 1 MiB is queued.
   *
   * @throws CallException if an earlier batch has failed, or the value is larger than 128 KiB
   */
  void write(V value);

  /** Returns whether a caller has stopped the stream. The writer learns of that with its next batch. */
  boolean stopped();

  /** Returns a token for the source of the values. It is cancelled once the writer sends no more values. */
  CancellationToken cancellation();

  /**
   * Waits until all values are stored. The SDK calls this method when the action or the step returns.
   *
   * @throws CallException if a batch has failed, and {@link #write} has not thrown that error
   */
  @Override
  void close();
}
