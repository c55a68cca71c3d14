package io.callboard.sdk.internal;

import io.callboard.gateway.v1.StreamActionResponse;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * The items of a live query or a followed log. After the first item, the reading thread subscribes again whenever the
 * stream breaks, until the source is closed or a node rejects the subscription.
 */
public final class LiveSource implements TypedStream.Source {
  private final Supplier<TypedStream.Source> subscribe;
  private final CountDownLatch closed = new CountDownLatch(1);
  private volatile TypedStream.Source current;
  private boolean established;

  /**
   * Starts the first subscription.
   *
   * @param subscribe starts a subscription without blocking
   */
  public LiveSource(Supplier<TypedStream.Source> subscribe) {
    this.subscribe = subscribe;
    this.current = subscribe.get();
  }

  @Override
  public StreamActionResponse take() throws InterruptedException {
    for (int failures = 1; ; failures++) {
      try {
        StreamActionResponse item = current.take();
        established = true;
        return item;
      } catch (CallException e) {
        current.close();
        long delayMs = Math.max(IoLoop.backoffMs(failures, e.code() != ErrorCode.UNAVAILABLE), e.retryAfter().toMillis());
        if (!established || !isResumable(e, failures == 1) || closed.await(delayMs, TimeUnit.MILLISECONDS)) {
          throw e;
        }
        resubscribe(e);
      }
    }
  }

  /** If the node had accepted the stream, UNAUTHENTICATED means that the token has expired, and a new one may work. */
  private static boolean isResumable(CallException error, boolean accepted) {
    return switch (error.reason()) {
      case "CLIENT_CLOSED" -> false;
      case "DEADLINE_EXCEEDED" -> true;
      default -> error.retry() != RetryAdvice.NEVER || accepted && error.code() == ErrorCode.UNAUTHENTICATED;
    };
  }

  private synchronized void resubscribe(CallException cause) {
    if (closed.getCount() == 0) {
      throw cause;
    }
    try {
      current = subscribe.get();
    } catch (IllegalStateException clientClosed) {
      throw new CallException(ErrorCode.CANCELLED, "CLIENT_CLOSED", clientClosed.getMessage(), RetryAdvice.NEVER);
    }
  }

  @Override
  public synchronized void close() {
    closed.countDown();
    current.close();
  }
}
