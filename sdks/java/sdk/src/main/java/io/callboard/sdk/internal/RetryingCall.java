package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import java.util.Arrays;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/**
 * One logical call. It makes attempts with the same request id until it has an outcome, a final error or a timeout.
 * Confined to the event loop, except that its future may be cancelled from any thread.
 *
 * @param <R> the type of the response
 */
final class RetryingCall<R> {
  /**
   * A call is not retried once it is older than this. The server keeps outcomes for at least twice
   * as long, so it still recognizes every retry.
   */
  static final long HORIZON_MS = 5 * 60 * 1_000;
  /** Extra time to wait after the timeout, so that the node's more specific error can arrive first. */
  static final long GRACE_MS = 500;

  /**
   * Makes one attempt.
   *
   * @param <R> the type of the response
   */
  interface Sender<R> {
    /**
     * Sends the call, on the event loop.
     *
     * @param remainingMs how much time is left, at least 1
     * @param done called at most once with the reply or the error, on the event loop
     * @return a callback that cancels the attempt
     */
    Runnable send(long remainingMs, BiConsumer<R, CallException> done);
  }

  /**
   * Makes one attempt of a call that must follow another one.
   *
   * @param <R> the type of the response
   */
  interface OrderedSender<R> {
    /** Like {@link Sender#send}. {@code after} is the request id of the predecessor, or empty. */
    Runnable send(long remainingMs, String after, BiConsumer<R, CallException> done);
  }

  /** Appends a call to the queue of its actor, as {@link CallQueues#add} does. */
  interface Ordering {
    CallQueue.Call enqueue(Consumer<String> send);
  }

  /** The call's future. It completes on the event loop, and cancelling it cancels the call. */
  final class Future extends CompletableFuture<R> {
    @Override
    public boolean cancel(boolean mayInterrupt) {
      boolean cancelled = super.cancel(mayInterrupt);
      if (cancelled) {
        loop.onLoop(RetryingCall.this::release);
      }
      return cancelled;
    }

    @Override
    public <U> CompletableFuture<U> newIncompleteFuture() {
      return new CompletableFuture<>();
    }
  }

  private final IoLoop loop;
  private final OrderedSender<R> sender;
  /** Adds the call to its actor's queue. Null if the order of the call does not matter. */
  private final Ordering ordering;
  private final CallQueue.Gate gate;
  private final String name;
  private final boolean retry;
  private final long deadlineNanos;
  private final long horizonNanos;
  private final Future future = new Future();
  private int failures;
  private int attempt;
  private CallException lastFailure;
  private Consumer<RetryingCall<?>> onFinished = call -> {};
  private Runnable cancelAttempt;
  private Runnable cancelTimer;
  private Runnable cancelRetry;
  /**
   * The call's entry in its actor's queue, which decides when the call is sent. Null while the call
   * is not queued.
   */
  private CallQueue.Call queued;
  private boolean inFlight;
  private boolean started;
  /** True once an attempt has ended with an unknown outcome. */
  private boolean mayHaveRun;

  RetryingCall(IoLoop loop, String name, long timeoutMs, long ageMs, boolean retry, Sender<R> sender) {
    this(loop, name, timeoutMs, ageMs, retry, (leftMs, after, done) -> sender.send(leftMs, done), null, CallQueue.Gate.OPEN);
  }

  RetryingCall(
      IoLoop loop,
      String name,
      long timeoutMs,
      long ageMs,
      boolean retry,
      OrderedSender<R> sender,
      Ordering ordering,
      CallQueue.Gate gate) {
    this.loop = loop;
    this.ordering = ordering;
    this.gate = gate;
    this.name = name;
    this.sender = sender;
    this.retry = retry;
    long now = System.nanoTime();
    this.deadlineNanos = now + timeoutMs * 1_000_000;
    this.horizonNanos = now + (HORIZON_MS - ageMs) * 1_000_000;
  }

  Future future() {
    return future;
  }

  /**
   * Makes the first attempt. Must be called on the event loop. When the call completes,
   * {@code over} is called, also on the event loop.
   */
  void start(Consumer<RetryingCall<?>> over) {
    if (future.isDone()) {
      over.accept(this);
      return;
    }
    onFinished = over;
    cancelTimer = loop.later(this::expire, Math.max(1, remainingMs()) + GRACE_MS);
    if (ordering == null) {
      attemptUnordered();
      return;
    }
    try {
      queued = ordering.enqueue(this::attemptInOrder);
    } catch (CallException full) {
      finish();
      future.completeExceptionally(full);
      return;
    }
    queued.start();
    started = true;
  }

  private void attemptInOrder(String after) {
    if (started && remainingMs() <= 0) {
      // The call timed out while it was queued.
      expire();
    } else {
      attempt(after);
    }
  }

  private void attemptUnordered() {
    if (!future.isDone() && !gate.holds(this::resumeUnordered)) {
      attempt("");
    }
  }

  private void resumeUnordered() {
    if (remainingMs() <= 0) {
      expire();
    } else {
      attemptUnordered();
    }
  }

  private void attempt(String after) {
    cancelRetry = null;
    if (future.isDone()) {
      return;
    }
    int number = ++attempt;
    inFlight = true;
    Runnable cancel = sender.send(Math.max(1, remainingMs()), after, (reply, error) -> settle(number, reply, error));
    if (!future.isDone() && inFlight) {
      cancelAttempt = cancel;
    }
  }

  private void settle(int number, R reply, CallException error) {
    if (future.isDone() || number != attempt) {
      return;
    }
    cancelAttempt = null;
    inFlight = false;
    if (error == null || error.fromActor()) {
      // Remove the call from the queue, even if the action asked for a retry. The retry may succeed
      // only after a later call has run, so this call must not block later calls.
      leaveQueue(true);
    }
    if (error == null) {
      finish();
      future.complete(reply);
    } else if (queued != null && error.reason().equals("OUT_OF_ORDER")) {
      queued.outOfOrder();
    } else {
      failed(error);
    }
  }

  private void failed(CallException error) {
    failures++;
    lastFailure = error;
    mayHaveRun |= error.retry() == RetryAdvice.SAME_ID;
    long advisedMs = error.retryAfter().toMillis();
    boolean refused = error.code() != ErrorCode.UNAVAILABLE || error.fromActor();
    long delayMs = Math.max(IoLoop.backoffMs(failures, refused), advisedMs);
    boolean tooLate =
        advisedMs > 0 && advisedMs >= remainingMs()
            || System.nanoTime() + delayMs * 1_000_000 > horizonNanos;
    if (!retry || error.retry() == RetryAdvice.NEVER || tooLate) {
      finish();
      future.completeExceptionally(withEarlierAttempts(error));
    } else if (delayMs < remainingMs()) {
      retryAfter(delayMs);
    } else if (!error.reason().equals("CONNECTION_LOST")) {
      // There is no time for another attempt, so report the node's error, which is more specific than a timeout.
      finish();
      future.completeExceptionally(withEarlierAttempts(error));
    } else {
      // The call will time out before the next attempt is due. Let the timeout timer fail it.
      leaveQueue(false);
    }
  }

  /**
   * Corrects a refusal, which describes only the last attempt. An action's own error needs no correction, because the
   * actor has checked the request id.
   */
  private CallException withEarlierAttempts(CallException last) {
    if (!mayHaveRun || last.fromActor() || last.retry() == RetryAdvice.SAME_ID) {
      return last;
    }
    String message =
        "an earlier attempt may have run, so a retry needs the same request id; the last attempt failed: "
            + last.getMessage();
    RetryAdvice advice = last.retry() == RetryAdvice.SAFE ? RetryAdvice.SAME_ID : last.retry();
    return new CallException(last.code(), last.reason(), message, advice, last.retryAfter(), last.metadata(), last.details())
        .initReplyMetadata(last.replyMetadata());
  }

  private void retryAfter(long delayMs) {
    if (queued == null) {
      cancelRetry = loop.later(this::attemptUnordered, delayMs);
    } else {
      queued.refused(delayMs);
    }
  }

  private void leaveQueue(boolean answered) {
    CallQueue.Call place = queued;
    queued = null;
    if (place != null) {
      place.remove(answered);
    }
  }

  private void expire() {
    if (future.isDone()) {
      return;
    }
    release();
    String last = lastFailure == null ? "" : "; the last failure was: " + lastFailure.reason() + " "
        + lastFailure.getMessage();
    String message =
        attempt == 0
            ? name + " timed out while waiting for earlier calls to the same actor; it was not sent"
            : name + " timed out and may have run; a retry with the same request id is safe" + last;
    future.completeExceptionally(
        new CallException(ErrorCode.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", message, RetryAdvice.SAME_ID));
  }

  /** Fails the call because its client is closed. On the event loop. */
  void close() {
    release();
    future.completeExceptionally(
        new CallException(
            ErrorCode.CANCELLED,
            "CLIENT_CLOSED",
            "the client was closed before " + name + " completed; it may have run",
            RetryAdvice.SAME_ID));
  }

  private void release() {
    finish();
    if (cancelAttempt != null) {
      cancelAttempt.run();
      cancelAttempt = null;
    }
  }

  private void finish() {
    onFinished.accept(this);
    leaveQueue(false);
    if (cancelTimer != null) {
      cancelTimer.run();
    }
    if (cancelRetry != null) {
      cancelRetry.run();
    }
  }

  private long remainingMs() {
    return (deadlineNanos - System.nanoTime()) / 1_000_000;
  }

  /** Waits for the future. A {@link CallException} is rethrown with the waiting thread's stack trace. */
  static <R> R await(CompletableFuture<R> future, String name) {
    try {
      return future.get();
    } catch (InterruptedException e) {
      future.cancel(true);
      Thread.currentThread().interrupt();
      throw new CancellationException("interrupted while waiting for " + name);
    } catch (java.util.concurrent.ExecutionException e) {
      if (e.getCause() instanceof CallException error) {
        // Use this thread's stack trace. The exception was created on the event loop, so its own
        // trace does not show which user code made the call.
        StackTraceElement[] trace = Thread.currentThread().getStackTrace();
        error.setStackTrace(Arrays.copyOfRange(trace, 2, trace.length));
        throw error;
      }
      if (e.getCause() instanceof RuntimeException error) {
        error.addSuppressed(new IllegalStateException("while waiting for " + name));
        throw error;
      }
      throw new IllegalStateException(e.getCause());
    }
  }
}
