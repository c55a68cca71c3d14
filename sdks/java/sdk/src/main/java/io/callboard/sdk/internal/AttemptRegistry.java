package io.callboard.sdk.internal;

import io.callboard.host.v1.HostFrame;
import io.callboard.host.v1.StepUpdate;
import io.callboard.host.v1.StepUpdateResult;
import io.callboard.sdk.ErrorCode;
import io.callboard.type.v1.CallError;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** The attempts of a host's steps, which outlive sessions, and the sessions for their updates. Confined to the event loop. */
final class AttemptRegistry {
  static final long UPDATE_INTERVAL_MS = 1_000;
  /** How long an update is repeated without reaching its run. */
  static final long UNCONFIRMED_MS_MAX = 3_600_000;
  /** How long an update may lack a result before later ones use another session. */
  private static final long SWITCH_AFTER_MS = 2_000;
  private static final long RESULT_MS_MAX = 10_000;
  /** How long a drain waits for an update that belongs to no attempt. */
  private static final long POST_HOLD_MS_MAX = 2_000;
  private static final CallError UNREACHABLE =
      Wire.refusal(ErrorCode.UNAVAILABLE, "SESSION_LOST", "no node has answered").toBuilder().setRetry(io.callboard.type.v1.Retry.RETRY_SAME_ID).build();

  private record Sent(SessionWorkflows session, Consumer<StepUpdateResult> handler) {}

  final IoLoop loop;
  /** The first is preferred. */
  private final Deque<SessionWorkflows> sessions = new ArrayDeque<>();
  private final Set<RunningAttempt> attempts = new HashSet<>();
  /** The attempts, executions and updates that a drain waits for. */
  private final Set<Object> holders = new HashSet<>();
  private final Map<Long, Sent> unanswered = new HashMap<>();
  private Runnable onEmpty;
  private boolean closed;
  private long lastId;

  AttemptRegistry(IoLoop loop) {
    this.loop = loop;
  }

  void add(RunningAttempt attempt) {
    attempts.add(attempt);
    hold(attempt);
  }

  void remove(RunningAttempt attempt) {
    if (attempts.remove(attempt) && closed && isEmpty()) {
      loop.nextTick(onEmpty);
    }
    release(attempt);
  }

  void hold(Object holder) {
    holders.add(holder);
  }

  void release(Object holder) {
    if (holders.remove(holder) && isEmpty() && onEmpty != null) {
      loop.nextTick(onEmpty);
    }
  }

  boolean isEmpty() {
    return closed ? attempts.isEmpty() : holders.isEmpty();
  }

  boolean isDraining() {
    return onEmpty != null;
  }

  /** Runs the callback, possibly more than once, when no attempt or execution needs a session. */
  void drain(Runnable callback) {
    onEmpty = callback;
    if (isEmpty()) {
      callback.run();
    }
  }

  /** Aborts the attempts at the end of a drain. They send updates until their runs know that they have ended. */
  void close() {
    closed = true;
    List.copyOf(attempts).forEach(RunningAttempt::abort);
  }

  /** Runs the callback when the last checkpoints of all attempts are confirmed, or after a short time. */
  void flushCheckpoints(Runnable callback) {
    CompletableFuture<?>[] flushes = List.copyOf(attempts).stream().map(RunningAttempt::flushCheckpoint).toArray(CompletableFuture<?>[]::new);
    CompletableFuture.allOf(flushes).thenRun(() -> loop.nextTick(callback));
  }

  boolean isClosed() {
    return closed;
  }

  void addSession(SessionWorkflows session) {
    sessions.add(session);
    List.copyOf(attempts).forEach(RunningAttempt::update);
  }

  void removeSession(SessionWorkflows session) {
    sessions.remove(session);
    unanswered.keySet().stream().filter(id -> unanswered.get(id).session() == session).toList().forEach(this::fail);
  }

  /** Sends an update. Without a session or a timely result, the handler gets a retryable error. */
  void exchange(StepUpdate.Builder update, Consumer<StepUpdateResult> handler) {
    long id = ++lastId;
    SessionWorkflows session = sessions.peek();
    unanswered.put(id, new Sent(session, handler));
    if (session == null) {
      fail(id);
      return;
    }
    session.send(HostFrame.newBuilder().setStepUpdate(update.setId(id)));
    loop.later(() -> {
      if (unanswered.containsKey(id)) {
        avoid(session);
        loop.later(() -> fail(id), RESULT_MS_MAX);
      }
    }, SWITCH_AFTER_MS);
  }

  /** Repeats an update that belongs to no attempt, until its run has accepted it. */
  void post(StepUpdate.Builder update) {
    hold(update);
    loop.later(() -> release(update), POST_HOLD_MS_MAX);
    repeat(update, UNCONFIRMED_MS_MAX);
  }

  private void repeat(StepUpdate.Builder update, long leftMs) {
    exchange(update, result -> {
      if (!result.hasError() && (result.getDone() || update.getMissed())) {
        release(update);
      } else if (leftMs > 0) {
        loop.later(() -> repeat(update, leftMs - UPDATE_INTERVAL_MS), UPDATE_INTERVAL_MS);
      }
    });
  }

  void receive(StepUpdateResult result) {
    Sent sent = unanswered.remove(result.getId());
    if (sent != null) {
      if (result.hasError()) {
        avoid(sent.session());
      }
      sent.handler().accept(result);
    }
  }

  private void fail(long id) {
    receive(StepUpdateResult.newBuilder().setId(id).setError(UNREACHABLE).build());
  }

  private void avoid(SessionWorkflows session) {
    if (sessions.remove(session)) {
      sessions.add(session);
    }
  }
}
