package io.callboard.sdk;

import io.callboard.host.v1.StepAttempt;
import io.callboard.sdk.internal.StepValues;
import io.callboard.sdk.internal.StreamWriters;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.Payload;
import java.util.Optional;
import java.util.function.Consumer;

/** One attempt of a workflow's step. */
public final class StepContext {
  private final StepAttempt attempt;
  private final CancellationToken cancellation;
  private final StreamWriters writers;
  private final Consumer<Object> heartbeats;
  /** Receives a field of the checkpoint that a deploy may have renamed. */
  private final Consumer<String> onRenamed;
  private String stepKey = "";

  /** Creates a context with which a unit test can call a step's body. It cannot write to streams. */
  public StepContext(int attempt, String idempotencyKey, CancellationToken cancellation) {
    this(attempt, idempotencyKey, cancellation, null);
  }

  /** Creates a context without checkpoints. Only the SDK calls this constructor. */
  public StepContext(int attempt, String idempotencyKey, CancellationToken cancellation, StreamWriters writers) {
    this(StepAttempt.newBuilder().setNumber(attempt).setIdempotencyKey(idempotencyKey).build(), cancellation, writers,
        checkpoint -> StepValues.small("checkpoint", checkpoint), field -> {});
  }

  /** Creates the context of an attempt that a host runs. Only the SDK calls this constructor. */
  public StepContext(StepAttempt attempt, CancellationToken cancellation, StreamWriters writers, Consumer<Object> heartbeats, Consumer<String> onRenamed) {
    this.onRenamed = onRenamed;
    this.attempt = attempt;
    this.heartbeats = heartbeats;
    this.cancellation = cancellation;
    this.writers = writers;
  }

  /** Returns the attempt's number, starting at 1. */
  public int attempt() {
    return attempt.getNumber();
  }

  /** Returns a key that is the same for all attempts. Pass it to the services that the step calls. */
  public String idempotencyKey() {
    return attempt.getIdempotencyKey();
  }

  /** In a compensation, returns the idempotency key of its step. It is empty otherwise. */
  public String stepKey() {
    return stepKey;
  }

  StepContext undoing(String key) {
    stepKey = key;
    return this;
  }

  /**
   * Records the step's progress, as JSON or a protobuf message of at most 16 KiB, for the next attempt.
   *
   * @throws java.util.concurrent.CancellationException after that, if the attempt must stop
   */
  public void heartbeat(Object checkpoint) {
    heartbeats.accept(checkpoint);
    cancellation.throwIfCancelled();
  }

  /** Returns the last heartbeat of the earlier attempts. */
  public <T> Optional<T> checkpoint(Class<T> type) {
    return checkpoint(Codecs.of(type));
  }

  /** Returns the last heartbeat of the earlier attempts, for a generic type. */
  public <T> Optional<T> checkpoint(Codec<T> codec) {
    Payload stored = attempt.getCheckpoint();
    return Optional.ofNullable(codec instanceof JsonCodec<T> json ? json.decodeCheckpoint(stored, onRenamed) : StepValues.nullable(codec).decode(stored));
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
