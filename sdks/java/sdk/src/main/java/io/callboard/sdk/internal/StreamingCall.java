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
 * A client's call that answers a stream. Up to its first item it is a call like others, with retries; after it another attempt
 * would repeat or miss items, so every error is the reader's.
 *
 * @param <P> the type of the items
 */
public final class StreamingCall<P> {
  /** Most items that were asked for and not taken yet, which bounds the queue. */
  private static final int ITEMS_AHEAD = 16;

  /** An item or a failure; {@code ended} if the node closed the stream in order. */
  private record Heard<P>(P item, RuntimeException failure, boolean ended) {}

  private final Loop loop;
  private final Consumer<StreamingCall<?>> whenOver;
  private final BlockingQueue<Heard<P>> heard = new LinkedBlockingQueue<>();
  private volatile CompletableFuture<Void> opening;
  /** The newest attempt. On the event loop only. */
  private ClientCall<?, P> call;

  StreamingCall(Loop loop, Consumer<StreamingCall<?>> whenOver) {
    this.loop = loop;
    this.whenOver = whenOver;
  }

  /** Follows the attempts, which complete with the first item. */
  void opensBy(CompletableFuture<Void> attempts) {
    opening = attempts;
    attempts.whenComplete(
        (none, error) -> {
          if (error instanceof RuntimeException failure) {
            heard.add(new Heard<>(null, failure, false));
          }
        });
  }

  /** Starts an attempt, on the event loop. {@code done} hears of its first item, or of an error before that. */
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
            heard.add(new Heard<>(item, null, false));
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            // After the end of the action nobody takes it.
            CallException cause = Statuses.exception(status, trailers);
            if (begun) {
              heard.add(new Heard<>(null, cause, status.isOk()));
            } else {
              loop.onLoop(() -> done.accept(null, cause));
            }
          }
        },
        new Metadata());
    attempt.request(ITEMS_AHEAD);
  }

  /** The next item of a stream whose last item says that it is the last. */
  P take() throws InterruptedException {
    return item(heard.take());
  }

  /**
   * Waits for an item, or throws what the call failed with.
   *
   * @return null at the end
   * @throws InterruptedException if the thread is interrupted
   */
  public P takeOrEnd() throws InterruptedException {
    Heard<P> next = heard.take();
    return next.ended() ? null : item(next);
  }

  private P item(Heard<P> next) {
    if (next.failure() != null) {
      throw next.failure();
    }
    loop.onLoop(() -> call.request(1));
    return next.item();
  }

  /** Cancels the call, unless it has ended. Whoever waits gets an exception. */
  public void close() {
    String message = "the client was closed before the stream had ended; its action may have run";
    heard.add(new Heard<>(null, new CallException(ErrorCode.CANCELLED, "CLIENT_CLOSED", message, RetryAdvice.SAME_ID), false));
    opening.cancel(true);
    whenOver.accept(this);
    loop.onLoop(
        () -> {
          if (call != null) {
            call.cancel("nobody reads any longer", null);
          }
        });
  }
}
