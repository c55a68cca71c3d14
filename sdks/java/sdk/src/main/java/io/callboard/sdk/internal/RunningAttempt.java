package io.callboard.sdk.internal;

import io.callboard.host.v1.CallOperation;
import io.callboard.host.v1.StepAttempt;
import io.callboard.host.v1.StepReport;
import io.callboard.host.v1.StepUpdate;
import io.callboard.host.v1.WorkflowEmpty;
import io.callboard.host.v1.WorkflowRequest;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.type.v1.Payload;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

/** Reports one attempt of a step, in its turn and with updates. Confined to the event loop, unless a method says otherwise. */
final class RunningAttempt {
  private static final long WATCH_AFTER_MS = 100;
  /** How long the report of a failure, or the end of a drain, waits for the confirmation of the last checkpoint. */
  private static final long CHECKPOINT_MS_MAX = 2_000;
  /** How long a drain waits for a body that ignores its abort. */
  private static final long ABORTED_MS_MAX = 30_000;
  /** How long a stopped host tries to report a body that has ended without a result. */
  private static final long CLOSED_UNCONFIRMED_MS_MAX = 30_000;
  private static final StepReport STOPPED = StepReport.getDefaultInstance();

  final TurnToken token = new TurnToken(WorkflowThreads.STEPS);
  final StepAttempt frame;
  private final WorkflowExecution execution;
  private final WorkflowRequests requests;
  private final WorkflowRequests.Operation step;
  private final AttemptRegistry registry;
  private final IoLoop loop;
  /** The checkpoint that no node has confirmed, or null. */
  private final AtomicReference<Payload> checkpoint = new AtomicReference<>();
  private CompletableFuture<Void> flushed = CompletableFuture.completedFuture(null);
  private Runnable cancelTimer;
  private long confirmedAt = System.nanoTime();
  /** The outcome of the body, or null while it runs. */
  private StepReport outcome;
  private long endedAt;
  /** The outcome as updates have it, or null while it waits for the checkpoint. */
  private StepReport published;
  private boolean reportedInTurn;
  private boolean removed;

  RunningAttempt(WorkflowExecution execution, AttemptRegistry registry, WorkflowRequests.Operation step, StepAttempt frame) {
    this.execution = execution;
    this.requests = execution.requests;
    this.registry = registry;
    this.loop = registry.loop;
    this.step = step;
    this.frame = frame;
  }

  void start(Function<RunningAttempt, StepReport> body) {
    registry.add(this);
    execution.attempts.add(this);
    cancelTimer = loop.later(this::watch, WATCH_AFTER_MS);
    requests.scheduler.locked(() -> requests.scheduler.addBody(this));
    WorkflowThreads.STEPS.execute(() -> {
      StepReport report = body.apply(this);
      releaseFunction();
      loop.onLoop(() -> onBodyEnded(report));
    });
  }

  /** May be called on any thread. */
  void heartbeat(Payload value) {
    checkpoint.set(value);
  }

  /** Sends a write to a stream. May be called on any thread. */
  CompletableFuture<Payload> write(ActorId stream, Payload batch) {
    // A failure may precede the end of the turn, and the node applies a repeated batch once.
    return execution.writeStream(stream, batch).exceptionallyCompose(error -> {
      if (!requests.hasUpdates()) {
        return CompletableFuture.failedFuture(error);
      }
      CallOperation.Builder write = CallOperation.newBuilder().setTarget(Wire.actorId(stream, execution.self().system())).setAction("write");
      CompletableFuture<Payload> reply = new CompletableFuture<>();
      loop.onLoop(() -> repeatWrite(execution.newUpdate("").setWrite(write.setPayload(batch)), reply, 1));
      return reply;
    });
  }

  private void repeatWrite(StepUpdate.Builder update, CompletableFuture<Payload> reply, int tries) {
    registry.exchange(update, result -> {
      CallException error = result.hasError() ? Wire.exception(result.getError()) : null;
      if (error == null) {
        reply.complete(result.getReply());
      } else if (StreamSender.isRetryable(error) && !token.isCancelled() && outcome == null) {
        loop.later(() -> repeatWrite(update, reply, tries + 1), Math.max(IoLoop.backoffMs(tries, false), error.retryAfter().toMillis()));
      } else {
        reply.completeExceptionally(error);
      }
    });
  }

  void onTurnEnded() {
    if (requests.hasUpdates()) {
      update();
    } else {
      remove();
    }
  }

  void remove() {
    removed = true;
    abort();
    cancelTimer.run();
    execution.attempts.remove(this);
    registry.remove(this);
    releaseFunction();
  }

  /** May be called on any thread. */
  private void releaseFunction() {
    requests.scheduler.locked(() -> requests.scheduler.removeBody(this));
  }

  void update() {
    if (removed || !requests.hasUpdates()) {
      return;
    }
    StepUpdate.Builder update = execution.newUpdate(step.request.getName()).setAttempt(frame.getNumber()).setRetry(step.request.getStep().getRetry());
    Payload sent = checkpoint.get();
    Optional.ofNullable(sent).ifPresent(update::setCheckpoint);
    if (published != null) {
      update.setReport(published).setReportAgeMs(TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - endedAt));
      update.addAllWarnings(requests.notices.repeated);
    }
    registry.exchange(update, result -> {
      if (!result.hasError()) {
        confirmedAt = System.nanoTime();
        if (checkpoint.compareAndSet(sent, null)) {
          flushed.complete(null);
          publish();
        }
      }
      long limitMs = registry.isClosed() && outcome != null && !outcome.hasValue() ? CLOSED_UNCONFIRMED_MS_MAX : AttemptRegistry.UNCONFIRMED_MS_MAX;
      if (result.getDone() || TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - confirmedAt) > limitMs) {
        remove();
      } else if (result.getStop()) {
        abort();
      }
    });
  }

  /** Sends an unconfirmed checkpoint. The future completes with its confirmation, or after a short time. */
  CompletableFuture<Void> flushCheckpoint() {
    if (checkpoint.get() != null && requests.hasUpdates()) {
      flushed = new CompletableFuture<Void>().completeOnTimeout(null, CHECKPOINT_MS_MAX, TimeUnit.MILLISECONDS);
      update();
    }
    return flushed;
  }

  private void tick() {
    cancelTimer = loop.later(this::tick, AttemptRegistry.UPDATE_INTERVAL_MS);
    update();
  }

  private void watch() {
    cancelTimer = loop.later(this::tick, AttemptRegistry.UPDATE_INTERVAL_MS - WATCH_AFTER_MS);
    if (!reportedInTurn) {
      requests.send(request().setWatch(WorkflowEmpty.newBuilder()), response -> {
        if (response.hasStopWithinMs()) {
          abort();
          loop.later(() -> report(STOPPED), response.getStopWithinMs());
        }
      });
    }
  }

  void abort() {
    if (outcome == null && !token.isCancelled()) {
      token.cancel();
      loop.later(() -> registry.release(this), ABORTED_MS_MAX);
    }
  }

  private void onBodyEnded(StepReport report) {
    endedAt = System.nanoTime();
    outcome = registry.isClosed() ? report.toBuilder().setAfterAbort(true).build() : report;
    if (report.hasValue() || checkpoint.get() == null || !requests.hasUpdates()) {
      publish();
    } else {
      update();
      loop.later(this::publish, CHECKPOINT_MS_MAX);
    }
  }

  private void publish() {
    if (outcome != null && published == null) {
      published = token.isCancelled() && outcome.getError().getCrashed() ? STOPPED : outcome;
      report(outcome);
    }
  }

  /** Sends the first report in the turn, and any other as an update. */
  private void report(StepReport report) {
    // In the turn, an error from the abort at the end of a drain would count as a failed attempt.
    if (reportedInTurn || requests.scheduler.isClosed() || registry.isClosed()) {
      update();
      return;
    }
    reportedInTurn = true;
    requests.send(request().setReport(report), response -> {
      if (report != STOPPED) {
        remove();
      }
      requests.onResponse(step, response);
    });
  }

  private WorkflowRequest.Builder request() {
    return WorkflowRequest.newBuilder().setName(step.request.getName());
  }
}
