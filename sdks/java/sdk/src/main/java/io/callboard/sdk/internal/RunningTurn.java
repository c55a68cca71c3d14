package io.callboard.sdk.internal;

import io.callboard.host.v1.Turn;
import io.callboard.host.v1.TurnMessage;
import io.callboard.sdk.ActorId;
import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Consumer;

/** A turn from its arrival to its answer, with the calls that it waits for and its time. Safe for any thread. */
final class RunningTurn {
  private static final int TIMEOUT_MS_DEFAULT = 30_000;
  /** A turn that waited for less time than this began as the node expects it to. */
  private static final long WAIT_MS_UNNOTICED = 1_000;
  /** How often a heartbeat is passed on. */
  private static final long HEARTBEAT_MS = 1_000;

  private final ActorId self;
  private final Turn turn;
  private final TurnToken token;
  private final TurnReplies replies;
  private final long timeoutMs;
  private final long actionMs;
  private Map<Integer, CompletableFuture<Payload>> calls;
  private RuntimeException aborted;
  /** When its time began, by the clock that never jumps. */
  private long since = System.nanoTime();
  /** When the node last heard that the turn is alive; the arrival at first. */
  private long told = since;
  private long begun;
  private boolean begins = true;
  private boolean beaten;
  /** The next time limit of which the log must speak when it is over. */
  private long limitMs;

  /** A turn that the node gives up after {@code actionMs}, whatever its caller waits for. */
  RunningTurn(ActorId self, Turn turn, long actionMs, Executor callbackRunner, Consumer<TurnMessage> reader) {
    this.self = self;
    this.turn = turn;
    this.token = new TurnToken(callbackRunner);
    this.replies = new TurnReplies(turn, token, reader);
    this.timeoutMs = turn.getTimeoutMs() == 0 ? TIMEOUT_MS_DEFAULT : Integer.toUnsignedLong(turn.getTimeoutMs());
    this.actionMs = actionMs;
    this.limitMs = timeoutMs;
  }

  ActorId self() {
    return self;
  }

  Turn turn() {
    return turn;
  }

  TurnToken token() {
    return token;
  }

  TurnReplies replies() {
    return replies;
  }

  // === time ===

  long timeoutMs() {
    return timeoutMs;
  }

  /** The action begins now. True if the node must hear of it, because the turn has waited. */
  synchronized boolean begin() {
    begins = false;
    begun = System.nanoTime();
    if (millis(since) <= WAIT_MS_UNNOTICED) {
      return false;
    }
    since = begun;
    told = begun;
    return true;
  }

  /** Whether the turn waits for a place and the node must hear that it is alive. */
  synchronized boolean waits() {
    if (!begins || millis(told) < timeoutMs / 3) {
      return false;
    }
    told = System.nanoTime();
    return true;
  }

  /** The action says that it is at work. True if the node is to be told. */
  synchronized boolean beat() {
    if (beaten && millis(told) < HEARTBEAT_MS) {
      return false;
    }
    beaten = true;
    told = System.nanoTime();
    since = told;
    return true;
  }

  synchronized Instant deadline() {
    return Instant.now().plusMillis(timeoutMs - millis(replies.countsSince(since)));
  }

  /**
   * A time limit that is over.
   *
   * @param ranMs for how long the action runs
   * @param limitMs for how long it may
   * @param ofCaller whether only the caller's time is over, and the turn goes on
   */
  record Overdue(long ranMs, long limitMs, boolean ofCaller) {}

  /** The time limit that is over and of which nobody has spoken; null if there is none. */
  synchronized Overdue overdue() {
    since = replies.countsSince(since);
    if (begins || millis(since) < limitMs) {
      return null;
    }
    boolean ofCaller = limitMs < actionMs && millis(since) < actionMs;
    // The node counts from when it handed the turn out, unless it has heard of a later beginning or a heartbeat.
    Overdue overdue = new Overdue(Math.max(millis(begun), millis(since)), ofCaller ? limitMs : Math.max(limitMs, actionMs), ofCaller);
    limitMs = ofCaller ? actionMs : Long.MAX_VALUE;
    return overdue;
  }

  private static long millis(long since) {
    return (System.nanoTime() - since) / 1_000_000;
  }

  // === calls ===

  /** Expects the reply of a call. Fails it at once if the turn is aborted. */
  CompletableFuture<Payload> expect(int index) {
    CompletableFuture<Payload> reply = new CompletableFuture<>();
    RuntimeException failure;
    synchronized (this) {
      failure = aborted;
      if (failure == null) {
        if (calls == null) {
          calls = new HashMap<>();
        }
        calls.put(index, reply);
      }
    }
    if (failure != null) {
      reply.completeExceptionally(failure);
    }
    return reply;
  }

  /** The expected reply of a call, which is then not expected any more; null if it is not. */
  synchronized CompletableFuture<Payload> arrived(int index) {
    return calls == null ? null : calls.remove(index);
  }

  /** Cancels the turn and fails the calls that it waits for. */
  void abort(RuntimeException failure) {
    List<CompletableFuture<Payload>> waiting = List.of();
    synchronized (this) {
      aborted = failure;
      if (calls != null) {
        waiting = new ArrayList<>(calls.values());
        calls = null;
      }
    }
    token.cancel();
    replies.grant(0);
    waiting.forEach(reply -> reply.completeExceptionally(failure));
  }
}
