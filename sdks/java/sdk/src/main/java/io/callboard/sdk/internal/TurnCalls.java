package io.callboard.sdk.internal;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;

/** Numbers and sends the calls that a turn waits for, and decodes their replies. */
public final class TurnCalls {
  /**
   * The call index of a turn's first query or log read. Reads are counted separately, because a retried turn may read
   * a different number of pages. That must not change the request ids of its other calls.
   */
  public static final int READ_INDEX_FIRST = 1_000_000;

  private final TurnInput input;
  private final TurnOutputs outputs;
  private final AtomicInteger callIndex = new AtomicInteger();
  private final AtomicInteger readIndex = new AtomicInteger(READ_INDEX_FIRST);
  private final AtomicInteger writeIndex = new AtomicInteger(StreamWriters.WRITE_INDEX_FIRST);
  private StreamWriters writers;

  TurnCalls(TurnInput input, TurnOutputs outputs) {
    this.input = input;
    this.outputs = outputs;
  }

  /** A call in flight, with the generator and index that produced its request id. */
  record Sent(CompletableFuture<Payload> reply, SagaCallIds names, int number) {
    /** Records the failure, so that a retry of the saga step uses a new request id if necessary. */
    void failed(Throwable cause) {
      if (names != null) {
        names.failed(number, cause instanceof CompletionException && cause.getCause() != null ? cause.getCause() : cause);
      }
    }
  }

  <O> CompletableFuture<O> replyAsync(ActorId target, Action<?, O> action, Sent sent) {
    return sent.reply()
        .handleAsync(
            (reply, error) -> {
              if (error != null) {
                sent.failed(error);
                throw error instanceof CompletionException c ? c : new CompletionException(error);
              }
              return Replies.decode(target, action, reply);
            },
            Telemetry.withTraceContext(input.executor()));
  }

  static <O> O awaitReply(ActorId target, Action<?, O> action, Sent sent) {
    try {
      return Replies.decode(target, action, sent.reply().get());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new CancellationException("interrupted while waiting for " + target + " " + action.name());
    } catch (ExecutionException e) {
      sent.failed(e.getCause());
      throw unwrapped(e.getCause());
    }
  }

  /** Sends a call. {@code names} generates its request id during a saga step, and is null otherwise. */
  <I, O> Sent send(ActorId target, Action<I, O> action, I argument, CallOptions options, SagaCallIds names, boolean isRead) {
    if (options.idempotencyKey().isPresent() || options.createdAt().isPresent()) {
      throw new IllegalArgumentException(
          "a call inside a turn gets its id from the turn; do not pass an idempotency key");
    }
    if (options.at().isPresent() || !options.delay().isZero()) {
      throw new IllegalArgumentException("a call that waits for its reply cannot have a delay or a due time; use tell instead");
    }
    if (options.replyMetadataListener().isPresent()) {
      throw new IllegalArgumentException("a call inside a turn cannot receive reply metadata; do not pass a listener");
    }
    input.token().throwIfCancelled();
    ActorId full =
        target.system().isEmpty() ? new ActorId(input.self().system(), target.type(), target.key()) : target;
    Payload payload = InvalidValueException.encode(action.input(), argument, "argument");
    CallException tooLarge = ResultLimits.ofArgument(payload, input.payloadBytesMax(), full + " " + action.name());
    if (tooLarge != null) {
      return new Sent(CompletableFuture.failedFuture(tooLarge), null, 0);
    }
    Map<String, String> metadata = outputs.traced(options.metadata());
    Duration timeout = options.timeout().orElse(Duration.ZERO);
    if (isRead) {
      var read = new TurnCallSender.TurnCallOut(readIndex.getAndIncrement(), full, action.name(), payload, timeout, metadata, "");
      return new Sent(input.calls().call(read), null, 0);
    }
    int index = callIndex.getAndIncrement();
    int number = names == null ? index : names.next();
    if (names != null) {
      metadata = new HashMap<>(metadata);
      metadata.put(SagaCallIds.KEY_ENTRY, names.key() + "/" + number);
    }
    String id = names == null ? SagaCallIds.nestedCallId(input, number) : names.id(number);
    TurnCallSender.TurnCallOut call =
        new TurnCallSender.TurnCallOut(index, full, action.name(), payload, timeout, metadata, id);
    return new Sent(input.calls().call(call), names, number);
  }

  /** Returns the turn's stream writers. They are created lazily, because most turns have none. */
  synchronized StreamWriters writers() {
    if (writers == null) {
      Map<String, String> metadata = outputs.traced(Map.of());
      StreamWriters.Transport transport = (stream, batch) -> {
        input.alive().run();
        return input.calls().call(StreamWriters.call(writeIndex.getAndIncrement(), stream, batch, metadata));
      };
      writers = new StreamWriters(input.turn().getRequestId(), transport, input.executor());
      input.token().onCancel(writers::abandon);
    }
    return writers;
  }

  /** Returns the turn's stream writers, if it has opened a stream. */
  synchronized Optional<StreamWriters> openedWriters() {
    return Optional.ofNullable(writers);
  }

  private static RuntimeException unwrapped(Throwable cause) {
    // Wrapping would lose the exception's type, so attach the waiting thread's stack trace as a suppressed exception.
    cause.addSuppressed(new IllegalStateException("while waiting for the reply inside a turn"));
    if (cause instanceof RuntimeException unchecked) {
      return unchecked;
    }
    return new CompletionException(cause);
  }
}
