package io.callboard.sdk;

import io.callboard.host.v1.StepOperation;
import io.callboard.sdk.internal.StepValues;
import io.callboard.sdk.internal.Wire;
import java.time.Duration;

/** The result type and the settings of a workflow's step. Instances are immutable. */
public final class StepOptions<T> {
  /** The compensation of a step. The result is null if the step failed, but may have taken effect. */
  @FunctionalInterface
  public interface Undo<T> {
    void run(T result, StepContext step) throws Exception;
  }

  final Codec<T> codec;
  final StepOperation settings;
  final Undo<T> undo;

  private StepOptions(Codec<T> codec, StepOperation settings, Undo<T> undo) {
    this.codec = codec;
    this.settings = settings;
    this.undo = undo;
  }

  /** Returns the default options for a result that is JSON or a protobuf message. */
  public static <T> StepOptions<T> of(Class<T> result) {
    return of(Codecs.of(result));
  }

  /** Returns the default options for a result with this codec. */
  public static <T> StepOptions<T> of(Codec<T> result) {
    return new StepOptions<>(StepValues.nullable(result), StepOperation.getDefaultInstance(), null);
  }

  /** Sets the retry policy. The default is {@link RetryPolicy#DEFAULT}. */
  public StepOptions<T> withRetry(RetryPolicy retry) {
    return new StepOptions<>(codec, settings.toBuilder().setRetry(Wire.retry(retry)).build(), undo);
  }

  /** Sets the time limit of one attempt. The default is 5 minutes. */
  public StepOptions<T> withTimeout(Duration timeout) {
    return new StepOptions<>(codec, settings.toBuilder().setTimeoutMs(Workflow.millis(timeout)).build(), undo);
  }

  /** Sets the limit from which each attempt needs a permit. */
  public StepOptions<T> withLimit(Limit limit) {
    return new StepOptions<>(codec, settings.toBuilder().setLimit(limit.message()).build(), undo);
  }

  /** Sets the compensation, which runs if the run fails or is cancelled. */
  public StepOptions<T> withUndo(Undo<T> compensation) {
    return new StepOptions<>(codec, settings, compensation);
  }
}
