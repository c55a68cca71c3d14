package io.callboard.sdk.internal;

import io.callboard.host.v1.StepReport;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.Codec;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.StepContext;
import io.callboard.sdk.Workflow;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;

/** Runs an attempt of a step. The body has its own thread, so that the function can continue if the body hangs. */
record StepRunner<T>(WorkflowExecution execution, String name, Codec<T> codec, Workflow.Body<StepContext, T> body, StaleObjects stale) {
  /** The name of the step whose body the thread runs. */
  static final ThreadLocal<String> CURRENT = new ThreadLocal<>();

  StepReport run(RunningAttempt attempt) {
    Thread.currentThread().setContextClassLoader(execution.loader);
    StreamWriters writers = new StreamWriters(name, attempt::write, WorkflowThreads.STEPS);
    // The lock keeps a late interrupt from reaching the thread's next task.
    List<Thread> running = Collections.synchronizedList(new ArrayList<>(List.of(Thread.currentThread())));
    attempt.token.onCancel(() -> running.forEach(Thread::interrupt));
    attempt.token.onCancel(writers::abandon);
    try {
      Consumer<String> onRenamed = execution.onRenamed("the checkpoint of the step \"" + name + "\"");
      return traced(new StepContext(attempt.frame, attempt.token, writers, heartbeats(attempt), onRenamed), writers);
    } catch (RuntimeException | Error e) {
      return StepReport.newBuilder().setInvalidResult(e.toString()).build();
    } finally {
      running.clear();
    }
  }

  private Consumer<Object> heartbeats(RunningAttempt attempt) {
    AtomicInteger count = new AtomicInteger();
    return checkpoint -> {
      Payload payload = StepValues.small("checkpoint", checkpoint);
      attempt.heartbeat(payload);
      // A body may send a heartbeat for each row, so the checks become rarer.
      if (Integer.bitCount(count.incrementAndGet()) == 1 && !StepValues.isKept(checkpoint, payload)) {
        execution.requests.scheduler.locked(() -> execution.requests.notices.checkpointNotStored(name));
      }
    };
  }

  private StepReport traced(StepContext context, StreamWriters writers) {
    Telemetry.TurnSpan span = Telemetry.begin(execution.self(), execution.turn().toBuilder().setAction(name).setAttempt(context.attempt()).build());
    CompletableFuture<T> result = new CompletableFuture<>();
    Runnable run = () -> WorkflowExecution.complete(result, () -> {
      BranchScheduler scheduler = execution.requests.scheduler;
      long period = scheduler.compute(scheduler::quietPeriod);
      if (stale.exist(execution.function)) {
        scheduler.locked(() -> execution.requests.notices.capturedStale(name));
      }
      CapturedObjects captured = new CapturedObjects(body);
      QuietWatches.Watch watch = new QuietWatches.Watch(body, recorded -> {
        if (recorded.hasChanged(execution.function, true)) {
          execution.requests.notices.capturedChanged(name);
        }
      });
      scheduler.locked(() -> scheduler.watches.add(watch, period >= 0 && period == scheduler.quietPeriod() ? captured : null));
      try {
        T value = body.run(context);
        writers.close();
        return value;
      } finally {
        writers.abandon();
        scheduler.locked(() -> scheduler.watches.remove(watch));
        if (captured.hasChanged(execution.function, false)) {
          scheduler.locked(() -> execution.requests.notices.capturedChanged(name));
        }
      }
    });
    CURRENT.set(name);
    if (span == null) {
      run.run();
    } else {
      span.around(run);
    }
    CURRENT.remove();
    Throwable thrown = result.handle((value, error) -> WorkflowExecution.unwrap(error)).join();
    StepReport report = thrown == null ? success(result.join()) : failure(thrown, context);
    if (span != null && report.hasError()) {
      span.end(new TurnOutcome.Failed(report.getError(), thrown));
    } else if (span != null) {
      span.end(new TurnOutcome.Replied(report.getValue(), null, null, null));
    }
    return report;
  }

  private StepReport success(T value) {
    try {
      Payload payload = execution.encode(codec, value);
      // A codec may write a class that it cannot read. Such a result could not be replaced once it is stored.
      T decoded = codec.decode(payload);
      execution.checkCollections(name, codec, value, decoded);
      return StepReport.newBuilder().setValue(payload).build();
    } catch (RuntimeException | StackOverflowError e) {
      return StepReport.newBuilder().setInvalidResult(Objects.requireNonNullElse(e.getMessage(), e.toString())).build();
    }
  }

  private StepReport failure(Throwable thrown, StepContext context) {
    // An exception is the usual response to an interrupt, and so is not worth a log line.
    if (context.cancellation().isCancelled() && !(thrown instanceof ActorError)) {
      ActorError aborted = new ActorError(ErrorCode.CANCELLED, "ACTION_ERROR", "the attempt was aborted").asCrash();
      return StepReport.newBuilder().setError(Wire.actionError(aborted)).build();
    }
    CallError error = execution.errorOf("the step \"" + name + "\"", thrown);
    String trace = error.getCrashed() ? StackTraces.of(thrown) : "";
    return StepReport.newBuilder().setError(error).setStackTrace(trace).setErrorClass(ErrorClasses.describe(thrown, execution.errorOrigin)).build();
  }
}
