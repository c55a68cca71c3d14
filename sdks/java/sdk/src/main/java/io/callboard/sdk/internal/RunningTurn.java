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

/**
 * Tracks a turn from its arrival until its result is sent, including its pending calls and its timeout. Thread-safe.
 */
final class RunningTurn {
  private static final int TIMEOUT_MS_DEFAULT = 30_000;
  /** If a turn waits longer than this to start, the host asks the node to restart its timeout. */
  private static final long KEEPALIVE_AFTER_MS = 1_000;
  /** The minimum interval between heartbeats that are sent to the node. */
  private static final long HEARTBEAT_MS = 1_000;

  private final ActorId self;
  private final Turn turn;
  private final TurnToken token;
  private final TurnReplies replies;
  private final long timeoutMs;
  private final long actionMs;
  private Map<Integer, CompletableFuture<Payload>> calls;
  private RuntimeException aborted;
  /** The {@link System#nanoTime} from which the timeout is counted. */
  private long since = System.nanoTime();
  /** When the node was last notified that the turn is alive. Initially the arrival time. */
  private long notifiedAt = since;
  private long begun;
  private boolean notStarted = true;
  private boolean heartbeatSent;
  /** How long the turn may run before it is next logged as overdue. */
  private long limitMs;

  /** Creates a turn. The node aborts the turn after {@code actionMs}, regardless of the caller's timeout. */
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

  /** Records the start of the action. Returns true if the turn waited so long that the node must be notified. */
  synchronized boolean begin() {
    notStarted = false;
    begun = System.nanoTime();
    if (millis(since) <= KEEPALIVE_AFTER_MS) {
      return false;
    }
    since = begun;
    notifiedAt = begun;
    return true;
  }

  /** Returns true if the turn is still waiting for a thread and a keepalive to the node is due. */
  synchronized boolean needsKeepalive() {
    if (!notStarted || millis(notifiedAt) < timeoutMs / 3) {
      return false;
    }
    notifiedAt = System.nanoTime();
    return true;
  }

  /** Records a heartbeat from the action. Returns true if it should be sent to the node. */
  synchronized boolean recordHeartbeat() {
    if (heartbeatSent && millis(notifiedAt) < HEARTBEAT_MS) {
      return false;
    }
    heartbeatSent = true;
    notifiedAt = System.nanoTime();
    since = notifiedAt;
    return true;
  }

  synchronized Instant deadline() {
    return Instant.now().plusMillis(timeoutMs - millis(replies.timeoutStart(since)));
  }

  /**
   * An expired time limit.
   *
   * @param ranMs how long the action has been running
   * @param limitMs the limit
   * @param ofCaller true if only the caller's timeout expired, so the turn continues
   */
  record Overdue(long ranMs, long limitMs, boolean ofCaller) {}

  /** Returns the time limit that has expired and was not yet reported, or null if there is none. */
  synchronized Overdue overdue() {
    since = replies.timeoutStart(since);
    if (notStarted || millis(since) < limitMs) {
      return null;
    }
    boolean ofCaller = limitMs < actionMs && millis(since) < actionMs;
    // Include any time before the action began, as the node does. The node's timeout starts when it
    // sends the turn, unless the host reports a late start or a heartbeat.
    Overdue overdue = new Overdue(Math.max(millis(begun), millis(since)), ofCaller ? limitMs : Math.max(limitMs, actionMs), ofCaller);
    limitMs = ofCaller ? actionMs : Long.MAX_VALUE;
    return overdue;
  }

  private static long millis(long since) {
    return (System.nanoTime() - since) / 1_000_000;
  }

  // === calls ===

  /**
   * Registers a pending call and returns the future of its reply. The future fails immediately if the turn was aborted.
   */
  CompletableFuture<Payload> addPendingCall(int index) {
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

  /** Removes a pending call and returns its future, or null if there is no such call. */
  synchronized CompletableFuture<Payload> removePendingCall(int index) {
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
