package io.callboard.sdk.testkit;

import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.StreamActionResponse;
import io.callboard.host.v1.Turn;
import io.callboard.sdk.internal.TurnReplies;
import io.callboard.sdk.internal.TurnToken;
import io.callboard.sdk.internal.TypedStream;
import io.callboard.type.v1.Payload;
import java.util.Map;
import java.util.concurrent.Semaphore;
import java.util.function.Function;

/**
 * Lets a test read a streaming action. The action may never end, so it runs on its own thread. The action's thread runs
 * only while the test's thread is waiting, so the kit is still used by one thread at a time.
 */
final class KitStream implements TypedStream.Source, Recipient {
  private final Semaphore actionMayRun = new Semaphore(0);
  private final Semaphore testMayRun = new Semaphore(0);
  private final Thread thread;
  private volatile TurnToken token;
  private volatile boolean closed;
  private TurnReplies replies;
  private Map<String, String> lastMetadata = Map.of();
  private StreamActionResponse item;
  private Throwable failure;

  /** Creates a stream that makes the call when the first message is requested. */
  KitStream(Function<Recipient, Payload> call) {
    thread = new Thread(() -> run(call), "callboard-test-stream");
    thread.setDaemon(true);
  }

  private void run(Function<Recipient, Payload> call) {
    try {
      Payload reply = call.apply(this);
      if (!reply.getContentType().isEmpty()) {
        handOver(reply, Map.of());
      }
      item = StreamActionResponse.newBuilder().setEnd(InvokeResponse.newBuilder().putAllMetadata(lastMetadata)).build();
    } catch (RuntimeException | Error e) {
      failure = e;
    }
    testMayRun.release();
  }

  private void handOver(Payload payload, Map<String, String> metadata) {
    InvokeResponse.Builder message = InvokeResponse.newBuilder().setPayload(payload).putAllMetadata(metadata);
    item = StreamActionResponse.newBuilder().setMessage(message).build();
    testMayRun.release();
    actionMayRun.acquireUninterruptibly();
  }

  @Override
  public int windowBytes() {
    return 1;
  }

  @Override
  public TurnReplies replies(Turn turn, TurnToken ofTurn) {
    token = ofTurn;
    if (closed) {
      token.cancel();
    }
    replies =
        new TurnReplies(
            turn,
            token,
            message -> {
              handOver(message.getPayload(), message.getReplyMetadataMap());
              token.throwIfCancelled();
              // The test controls the pace, so the flow control window must never block the action.
              replies.grant(Integer.MAX_VALUE);
            });
    return replies;
  }

  @Override
  public void replyMetadata(Map<String, String> entries) {
    lastMetadata = entries;
  }

  @Override
  public StreamActionResponse take() throws InterruptedException {
    if (thread.getState() == Thread.State.NEW) {
      thread.start();
    } else {
      actionMayRun.release();
    }
    testMayRun.acquire();
    if (failure instanceof Error error) {
      throw error;
    }
    if (failure instanceof RuntimeException error) {
      throw error;
    }
    return item;
  }

  @Override
  public void close() {
    closed = true;
    if (token != null && failure == null && (item == null || !item.hasEnd())) {
      token.cancel();
    }
    actionMayRun.release();
    try {
      thread.join();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
