package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/**
 * A client's server-streaming call. It is retried like any other call until its first item arrives. After that, a retry
 * would repeat or skip items, so every error is passed to the reader.
 *
 * @param <P> the type of the items
 */
public final class StreamingCall<P> {
  /** The maximum number of items that are requested but not yet read, which bounds the queue. */
  private static final int ITEMS_AHEAD = 16;

  /** An item or a failure. {@code ended} is true if the node closed the stream normally. */
  private record Event<P>(P item, RuntimeException failure, boolean ended) {}

  private final IoLoop loop;
  private final Consumer<StreamingCall<?>> onFinished;
  private final BlockingQueue<Event<P>> received = new LinkedBlockingQueue<>();
  private volatile CompletableFuture<Void> opening;
  /** The latest attempt. Accessed only on the event loop. */
  private ClientCall<?, P> call;

  StreamingCall(IoLoop loop, Consumer<StreamingCall<?>> onFinished) {
    this.loop = loop;
    this.onFinished = onFinished;
  }

  /**
   * Sets the future that tracks the attempts to open the stream. The future completes when the
   * first item arrives. If it fails, the reader receives the error.
   */
  void setAttempts(CompletableFuture<Void> attempts) {
    opening = attempts;
    attempts.whenComplete(
        (none, error) -> {
          if (error instanceof RuntimeException failure) {
            received.add(new Event<>(null, failure, false));
          }
        });
  }

  /** Starts an attempt. Runs on the event loop. {@code done} is called on the first item, or on an error before it. */
  void start(ClientCall<?, P> attempt, BiConsumer<Void, CallException> done) {
    call = attempt;
    attempt.start(
        new ClientCall.Listener<>() {
          private boolean begun;

          @Override
          public void onMessage(P item) {
            if (!begun) {
              begun = true;
              loop.onLoop(() -> done.accept(null, null));
            }
            received.add(new Event<>(item, null, false));
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            // Create an error even for a normal close. A reader that has received the stream's end
            // marker stops reading, and never sees this error.
            CallException cause = Statuses.exception(status, trailers);
            if (begun) {
              received.add(new Event<>(null, cause, status.isOk()));
            } else {
              loop.onLoop(() -> done.accept(null, cause));
            }
          }
        },
        new Metadata());
    attempt.request(ITEMS_AHEAD);
  }

  /**
   * Waits for the next item. This method throws when the stream closes, even if it closes normally. Use the method only
   * for streams whose last item is an end marker.
   */
  P take() throws InterruptedException {
    return item(received.take());
  }

  /**
   * Waits for an item, or throws the call's error.
   *
   * @return the item, or null at the end of the stream
   * @throws InterruptedException if the thread is interrupted
   */
  public P takeOrEnd() throws InterruptedException {
    Event<P> next = received.take();
    return next.ended() ? null : item(next);
  }

  private P item(Event<P> next) {
    if (next.failure() != null) {
      throw next.failure();
    }
    loop.onLoop(() -> call.request(1));
    return next.item();
  }

  /** Cancels the call if it is still running. A waiting reader receives an exception. */
  public void close() {
    String message = "the client was closed before the stream had ended; its action may have run";
    received.add(new Event<>(null, new CallException(ErrorCode.CANCELLED, "CLIENT_CLOSED", message, RetryAdvice.SAME_ID), false));
    opening.cancel(true);
    onFinished.accept(this);
    loop.onLoop(
        () -> {
          if (call != null) {
            call.cancel("the stream was closed by the caller", null);
          }
        });
  }
}
