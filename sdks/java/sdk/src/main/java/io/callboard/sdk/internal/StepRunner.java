package io.callboard.sdk.internal;

import io.callboard.host.v1.StepAttempt;
import io.callboard.host.v1.StepReport;
import io.callboard.host.v1.WorkflowEmpty;
import io.callboard.host.v1.WorkflowRequest;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.Codec;
import io.callboard.sdk.StepContext;
import io.callboard.sdk.Workflow;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** Runs an attempt of a step. The body has its own thread, so that the function can continue if the body hangs. */
record StepRunner<T>(WorkflowExecution execution, String name, Codec<T> codec, Workflow.Body<StepContext, T> body) {
  /** The name of the step whose body the thread runs. */
  static final ThreadLocal<String> CURRENT = new ThreadLocal<>();
  private static final long WATCH_AFTER_MS = 100;
  private static final StepReport STOPPED = StepReport.getDefaultInstance();

  StepReport run(StepAttempt attempt) {
    TurnToken token = new TurnToken(execution::submit);
    StreamWriters writers = new StreamWriters(name, execution::writeStream, execution::submit);
    token.onCancel(writers::abandon);
    StepContext context = new StepContext(attempt.getNumber(), attempt.getIdempotencyKey(), token, writers);
    CompletableFuture<StepReport> report = new CompletableFuture<>();
    Future<?> task = execution.submit(() -> WorkflowExecution.complete(report, () -> traced(context, writers)));
    if (report.copy().completeOnTimeout(null, WATCH_AFTER_MS, TimeUnit.MILLISECONDS).join() == null) {
      // The end of the execution completes the watch too, and leaves the body no time to stop.
      var watch = execution.send(WorkflowRequest.newBuilder().setName(name).setWatch(WorkflowEmpty.newBuilder()));
      CompletableFuture.anyOf(report, watch).join();
      if (!report.isDone()) {
        token.cancel();
        task.cancel(true);
        report.completeOnTimeout(STOPPED, watch.join().getStopWithinMs(), TimeUnit.MILLISECONDS);
      }
    }
    return report.join();
  }

  private StepReport traced(StepContext context, StreamWriters writers) {
    Telemetry.TurnSpan span = Telemetry.begin(execution.self(), execution.turn().toBuilder().setAction(name).setAttempt(context.attempt()).build());
    CompletableFuture<T> result = new CompletableFuture<>();
    Runnable run = () -> WorkflowExecution.complete(result, () -> {
      execution.checkRunning();
      try {
        T value = body.run(context);
        writers.close();
        return value;
      } finally {
        writers.abandon();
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
      span.end(thrown == null ? new TurnOutcome.Replied(report.getValue(), null, null, null) : new TurnOutcome.Cancelled());
    }
    return report;
  }

  private StepReport success(T value) {
    try {
      Payload payload = execution.encode(codec, value);
      // A codec may write a class that it cannot read. Storing such a result would block the run.
      codec.decode(payload);
      return StepReport.newBuilder().setValue(payload).build();
    } catch (RuntimeException | StackOverflowError e) {
      return StepReport.newBuilder().setInvalidResult(Objects.requireNonNullElse(e.getMessage(), e.toString())).build();
    }
  }

  private StepReport failure(Throwable thrown, StepContext context) {
    // An exception is the usual response to an interrupt, and so is not worth a log line.
    if (thrown instanceof WorkflowExecution.Suspended || context.cancellation().isCancelled() && !(thrown instanceof ActorError)) {
      return STOPPED;
    }
    CallError error = execution.errorOf("the step \"" + name + "\"", thrown);
    return StepReport.newBuilder().setError(error).setStackTrace(error.getCrashed() ? StackTraces.of(thrown) : "").build();
  }
}
