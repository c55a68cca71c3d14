package io.callboard.sdk.internal;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;

/**
 * The future that user code receives for a call. It completes on a thread other than the event
 * loop. Cancelling the future cancels the call.
 *
 * @param <R> the type of the raw response
 * @param <O> the type of the decoded result
 */
public final class CallFuture<R, O> extends CompletableFuture<O> {
  private final CompletableFuture<R> call;

  /**
   * Wraps a call.
   *
   * @param call the internal future, which completes on the event loop
   * @param decode converts the response to the result
   */
  public CallFuture(CompletableFuture<R> call, Function<R, O> decode) {
    this.call = call;
    call.whenCompleteAsync(
        (answer, error) -> {
          if (error != null) {
            Throwable cause = error instanceof CompletionException ? error.getCause() : error;
            completeExceptionally(cause);
            return;
          }
          try {
            complete(decode.apply(answer));
          } catch (RuntimeException e) {
            completeExceptionally(e);
          }
        },
        Telemetry.withTraceContext(call.defaultExecutor()));
  }

  @Override
  public boolean cancel(boolean mayInterrupt) {
    call.cancel(mayInterrupt);
    return super.cancel(mayInterrupt);
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    return new CompletableFuture<>();
  }
}
