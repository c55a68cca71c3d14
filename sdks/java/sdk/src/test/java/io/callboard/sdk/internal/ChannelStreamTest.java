package io.callboard.sdk.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.gateway.v1.ChannelMessage;
import io.callboard.gateway.v1.SubscribeRequest;
import io.callboard.gateway.v1.SubscribeResponse;
import io.callboard.gateway.v1.Subscribed;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.support.FakeNode;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;

/** Tests the flow control, resumption and termination of subscriptions. */
class ChannelStreamTest {
  private static final long TIMEOUT_NS = FakeNode.TIMEOUT.toNanos();

  /** An open stream that the test controls. */
  private static final class Stream implements ChannelStream.Opened {
    final SubscribeRequest request;
    final Consumer<SubscribeResponse> received;
    final Consumer<CallException> ended;
    /** Accessed only on the event loop. */
    int requested;

    boolean cancelled;

    Stream(SubscribeRequest request, Consumer<SubscribeResponse> received, Consumer<CallException> ended) {
      this.request = request;
      this.received = received;
      this.ended = ended;
    }

    @Override
    public void request(int items) {
      requested += items;
    }

    @Override
    public void cancel() {
      cancelled = true;
    }
  }

  @AutoClose private final IoLoop loop = new IoLoop("test");
  private final BlockingQueue<Stream> opened = new LinkedBlockingQueue<>();
  private final ChannelStream subscription =
      new ChannelStream(
          loop,
          SubscribeRequest.newBuilder().addChannels("a").build(),
          (request, received, ended) -> {
            Stream stream = new Stream(request, received, ended);
            opened.add(stream);
            return stream;
          },
          over -> {});

  private void onLoop(Runnable task) throws InterruptedException {
    CountDownLatch ran = new CountDownLatch(1);
    loop.onLoop(
        () -> {
          task.run();
          ran.countDown();
        });
    assertTrue(ran.await(TIMEOUT_NS, TimeUnit.NANOSECONDS), "the loop is stuck");
  }

  private Stream open() throws InterruptedException {
    onLoop(subscription::proceed);
    return next();
  }

  private Stream next() throws InterruptedException {
    Stream stream = opened.poll(TIMEOUT_NS, TimeUnit.NANOSECONDS);
    assertTrue(stream != null, "no stream was opened");
    return stream;
  }

  private void requested(Stream stream, int expected) throws InterruptedException {
    int[] seen = new int[1];
    onLoop(() -> seen[0] = stream.requested);
    assertEquals(expected, seen[0]);
  }

  private static SubscribeResponse message(String id) {
    return SubscribeResponse.newBuilder()
        .setMessage(ChannelMessage.newBuilder().setChannel("a").setId(id).setResumeToken(id))
        .build();
  }

  private static SubscribeResponse subscribed(String token) {
    return SubscribeResponse.newBuilder().setSubscribed(Subscribed.newBuilder().setResumeToken(token)).build();
  }

  private static CallException error(RetryAdvice retry) {
    return new CallException(ErrorCode.UNAVAILABLE, "CONNECTION_LOST", "made up", retry);
  }

  @Test
  void aSlowSubscriberRequestsNoMoreThanItCanBuffer() throws Exception {
    Stream stream = open();
    onLoop(
        () -> {
          stream.received.accept(subscribed("t0"));
          for (int i = 0; i < ChannelStream.ITEMS_AHEAD; i++) {
            stream.received.accept(message("m" + i));
          }
        });
    requested(stream, ChannelStream.ITEMS_AHEAD + 1);
    assertEquals("m0", subscription.take(TIMEOUT_NS).getMessage().getId());
    requested(stream, ChannelStream.ITEMS_AHEAD + 2);
    onLoop(() -> stream.ended.accept(error(RetryAdvice.SAFE)));
    for (int i = 1; i < ChannelStream.ITEMS_AHEAD; i++) {
      assertEquals("m" + i, subscription.take(TIMEOUT_NS).getMessage().getId(), "received items are not lost");
    }
    assertEquals("m" + (ChannelStream.ITEMS_AHEAD - 1), next().request.getResumeToken());
  }

  @Test
  void awaitReadyReturnsOnConfirmation() throws Exception {
    Stream stream = open();
    assertFalse(subscription.awaitConfirmed(1_000_000));
    onLoop(() -> stream.received.accept(subscribed("t0")));
    assertTrue(subscription.awaitConfirmed(TIMEOUT_NS));
    assertEquals("t0", subscription.firstToken());
  }

  @Test
  void closingWakesTheReaderAndEndsTheStream() throws Exception {
    Stream stream = open();
    CompletableFuture<SubscribeResponse> taken =
        CompletableFuture.supplyAsync(
            () -> {
              try {
                return subscription.take(Long.MAX_VALUE);
              } catch (InterruptedException e) {
                throw new AssertionError(e);
              }
            });
    subscription.close();
    assertNull(taken.get(TIMEOUT_NS, TimeUnit.NANOSECONDS));
    onLoop(() -> {});
    assertTrue(stream.cancelled);
    onLoop(() -> stream.ended.accept(error(RetryAdvice.SAFE)));
    assertNull(opened.poll(), "a closed subscription was opened again");
  }

  @Test
  void aFinalErrorIsThrownAfterTheQueuedItems() throws Exception {
    Stream stream = open();
    onLoop(
        () -> {
          stream.received.accept(message("m1"));
          stream.ended.accept(error(RetryAdvice.NEVER));
        });
    assertEquals("m1", subscription.take(TIMEOUT_NS).getMessage().getId());
    for (int i = 0; i < 2; i++) {
      assertThrows(CallException.class, () -> subscription.take(TIMEOUT_NS));
    }
  }
}
