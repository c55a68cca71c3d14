package io.callboard.sdk;

import io.callboard.sdk.internal.StreamWriters;

/** One attempt of a workflow's step. */
public final class StepContext {
  private final int attempt;
  private final String idempotencyKey;
  private final CancellationToken cancellation;
  private final StreamWriters writers;

  /** Creates a context with which a unit test can call a step's body. It cannot write to streams. */
  public StepContext(int attempt, String idempotencyKey, CancellationToken cancellation) {
    this(attempt, idempotencyKey, cancellation, null);
  }

  /** Creates the context of an attempt that a host runs. Only the SDK calls this constructor. */
  public StepContext(int attempt, String idempotencyKey, CancellationToken cancellation, StreamWriters writers) {
    this.attempt = attempt;
    this.idempotencyKey = idempotencyKey;
    this.cancellation = cancellation;
    this.writers = writers;
  }

  /** Returns the attempt's number, starting at 1. */
  public int attempt() {
    return attempt;
  }

  /** Returns a key that is the same for all attempts. Pass it to the services that the step calls. */
  public String idempotencyKey() {
    return idempotencyKey;
  }

  /** Returns the token that is cancelled when the attempt must stop. Its thread is then interrupted too. */
  public CancellationToken cancellation() {
    return cancellation;
  }

  /** Opens a writer for this step's part of a resumable stream. End the stream with {@link Workflow#endStream}. */
  public <V> StreamWriter<V> writeStream(StreamType<V> type, String key) {
    if (writers == null) {
      throw new IllegalStateException("resumable streams need a real node; run the workflow on a TestNode");
    }
    return writers.open(type, key);
  }
}
