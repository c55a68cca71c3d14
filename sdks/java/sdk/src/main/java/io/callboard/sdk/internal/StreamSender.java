package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.util.RawValue;
import com.google.protobuf.ByteString;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CancellationToken;
import io.callboard.sdk.Codec;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.StreamWriter;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import java.util.ArrayDeque;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Function;

/** Sends the values of one writer in batches, without a thread of its own. docs/stream-protocol.md has the algorithm. */
final class StreamSender<V> implements StreamWriter<V> {
  private static final int VALUE_BYTES_MAX = 128 * 1024;
  private static final int BATCH_BYTES_MAX = 192 * 1024 - "[]".length();
  private static final int QUEUE_BYTES_MAX = 1024 * 1024;
  private static final long BATCH_INTERVAL_MS = 100;
  private static final int RETRIES_MAX = 5;

  private final String part;
  private final String writer = UUID.randomUUID().toString();
  private final Codec<V> codec;
  private final Function<Payload, CompletableFuture<Payload>> transport;
  private final TurnToken token;
  private final Queue<ByteString> queue = new ArrayDeque<>();
  private long sequence;
  /** The size of the queue and of the batch in flight, with a comma for each value. */
  private int unsentBytes;
  private boolean sending;
  /** The number of batches whose interval has not passed. */
  private int pauses;
  private boolean closing;
  private boolean ended;
  private volatile boolean stopped;
  private Throwable failure;
  /** Whether the application has received the failure. */
  private boolean reported;

  StreamSender(String part, Codec<V> codec, Function<Payload, CompletableFuture<Payload>> transport, Executor callbackRunner) {
    this.part = part;
    this.codec = codec;
    this.transport = transport;
    this.token = new TurnToken(callbackRunner);
  }

  /** Sends an empty batch, which replaces the earlier attempt and reports an early stop. */
  synchronized void open() {
    sendBatch();
    await(() -> !sending);
    throwFailure();
  }

  @Override
  public void write(V value) {
    ByteString json = InvalidValueException.encode(codec, value, "value").getData();
    boolean tooLarge = json.size() > VALUE_BYTES_MAX;
    synchronized (this) {
      if (closing && failure == null) {
        throw new IllegalStateException("the stream's writer is closed");
      }
      if (!ended && !tooLarge) {
        queue.add(json);
        unsentBytes += json.size() + 1;
        advance();
      }
      // The error for a large value may end the turn, and the stream must keep the earlier values.
      await(() -> unsentBytes <= (tooLarge ? 0 : QUEUE_BYTES_MAX));
      throwFailure();
    }
    if (tooLarge && !stopped) {
      String message = "a stream's value has " + json.size() + " bytes, and the limit is " + VALUE_BYTES_MAX + "; split the value";
      throw new CallException(ErrorCode.INVALID_ARGUMENT, "PAYLOAD_TOO_LARGE", message, RetryAdvice.NEVER);
    }
  }

  @Override
  public boolean stopped() {
    return stopped;
  }

  @Override
  public CancellationToken cancellation() {
    return token;
  }

  @Override
  public synchronized void close() {
    closing = true;
    advance();
    await(() -> ended);
    // A try-with-resources statement fails if close throws the exception that is already propagating.
    if (!reported) {
      throwFailure();
    }
  }

  synchronized void abandon() {
    end(new CancellationException("the turn or the step that writes to the stream has ended"));
  }

  private void advance() {
    if (sending || ended) {
      return;
    }
    if (queue.isEmpty() && closing) {
      end(null);
    } else if (!queue.isEmpty() && (pauses == 0 || closing || unsentBytes > BATCH_BYTES_MAX)) {
      pauses++;
      later(BATCH_INTERVAL_MS, () -> {
        pauses--;
        advance();
      });
      sendBatch();
    }
  }

  private void sendBatch() {
    ObjectNode batch = ExactJson.MAPPER.createObjectNode().put("part", part).put("writer", writer).put("sequence", sequence++);
    ArrayNode values = batch.putArray("values");
    int bytes = 0;
    while (!queue.isEmpty() && bytes + queue.element().size() < BATCH_BYTES_MAX) {
      bytes += queue.element().size() + 1;
      values.addRawValue(new RawValue(queue.remove().toStringUtf8()));
    }
    sending = true;
    attempt(JsonMessages.TREE.write(batch), bytes, 0);
  }

  /** A retry has the same sequence number, so the node applies the batch once. */
  private void attempt(Payload batch, int bytes, int retries) {
    if (ended) {
      return;
    }
    transport.apply(batch).thenApply(reply -> JsonMessages.TREE.decode(reply).path("stopped").asBoolean()).whenComplete((isStopped, thrown) -> {
      synchronized (this) {
        Throwable error = TurnEngine.unwrap(thrown);
        if (error == null) {
          stored(bytes, isStopped);
        } else if (error instanceof CallException refusal && isRetryable(refusal) && retries < RETRIES_MAX) {
          later(Math.max(IoLoop.backoffMs(retries + 1, true), refusal.retryAfter().toMillis()), () -> attempt(batch, bytes, retries + 1));
        } else {
          end(error);
        }
      }
    });
  }

  /** STREAM_INTERRUPTED means that a later attempt has taken over the part. */
  static boolean isRetryable(CallException error) {
    return error.retry() != RetryAdvice.NEVER && !error.reason().equals("STREAM_INTERRUPTED");
  }

  private void stored(int bytes, boolean isStopped) {
    sending = false;
    unsentBytes -= bytes;
    stopped = isStopped;
    if (isStopped) {
      end(null);
    }
    notifyAll();
    advance();
  }

  private void end(Throwable error) {
    if (!ended) {
      ended = true;
      failure = error;
      queue.clear();
      notifyAll();
      token.cancel();
    }
  }

  private void later(long delayMs, Runnable task) {
    CompletableFuture.delayedExecutor(delayMs, TimeUnit.MILLISECONDS, Runnable::run).execute(() -> {
      synchronized (this) {
        task.run();
      }
    });
  }

  private void await(BooleanSupplier condition) {
    try {
      while (!ended && !condition.getAsBoolean()) {
        wait();
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      end(new CancellationException("interrupted while writing to a stream"));
    }
  }

  private void throwFailure() {
    if (failure != null) {
      reported = true;
      throw failure instanceof RuntimeException unchecked ? unchecked : new CompletionException(failure);
    }
  }
}
