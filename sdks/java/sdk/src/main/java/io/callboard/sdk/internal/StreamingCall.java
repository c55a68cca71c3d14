package io.callboard.sdk.internal;

import io.callboard.gateway.v1.StreamActionResponse;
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
 * A client's call of a streaming action. Up to its first item it is a call like others, with retries; after it another attempt
 * would repeat messages, so every error is the reader's.
 */
final class StreamingCall implements TypedStream.Source {
  /** Most items that were asked for and not taken yet, which bounds the queue. */
  private static final int ITEMS_AHEAD = 16;

  private record Heard(StreamActionResponse item, RuntimeException failure) {}

  private final Loop loop;
  private final Consumer<StreamingCall> whenOver;
  private final BlockingQueue<Heard> heard = new LinkedBlockingQueue<>();
  private volatile CompletableFuture<Void> opening;
  /** The newest attempt. On the event loop only. */
  private ClientCall<?, StreamActionResponse> call;

  StreamingCall(Loop loop, Consumer<StreamingCall> whenOver) {
    this.loop = loop;
    this.whenOver = whenOver;
  }

  /** Follows the attempts, which complete with the first item. */
  void opensBy(CompletableFuture<Void> attempts) {
    opening = attempts;
    attempts.whenComplete(
        (none, error) -> {
          if (error instanceof RuntimeException failure) {
            heard.add(new Heard(null, failure));
          }
        });
  }

  /** Starts an attempt, on the event loop. {@code done} hears of its first item, or of an error before that. */
  void start(ClientCall<?, StreamActionResponse> attempt, BiConsumer<Void, CallException> done) {
    call = attempt;
    attempt.start(
        new ClientCall.Listener<>() {
          private boolean begun;

          @Override
          public void onMessage(StreamActionResponse item) {
            if (!begun) {
              begun = true;
              loop.onLoop(() -> done.accept(null, null));
            }
            heard.add(new Heard(item, null));
          }

          @Override
          public void onClose(Status status, Metadata trailers) {
            // After the end of the action nobody takes it.
            CallException cause = Statuses.exception(status, trailers);
            if (begun) {
              heard.add(new Heard(null, cause));
            } else {
              loop.onLoop(() -> done.accept(null, cause));
            }
          }
        },
        new Metadata());
    attempt.request(ITEMS_AHEAD);
  }

  @Override
  public StreamActionResponse take() throws InterruptedException {
    Heard next = heard.take();
    if (next.failure() != null) {
      throw next.failure();
    }
    loop.onLoop(() -> call.request(1));
    return next.item();
  }

  @Override
  public void close() {
    String message = "the client was closed before the stream had ended; its action may have run";
    heard.add(new Heard(null, new CallException(ErrorCode.CANCELLED, "CLIENT_CLOSED", message, RetryAdvice.SAME_ID)));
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
