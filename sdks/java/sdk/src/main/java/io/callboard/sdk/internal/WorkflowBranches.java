package io.callboard.sdk.internal;

import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.BranchScheduler.Event;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** Starts, joins and cancels the branches of an execution. Thread-safe. */
public final class WorkflowBranches {
  private final WorkflowRequests requests;
  private final BranchScheduler scheduler;
  private final ClassLoader loader;

  WorkflowBranches(WorkflowRequests requests, ClassLoader loader) {
    this.requests = requests;
    this.scheduler = requests.scheduler;
    this.loader = loader;
  }

  void startRoot(Runnable function) {
    scheduler.locked(() -> scheduler.start(null, new Branch(null), () -> {
      Thread.currentThread().setContextClassLoader(loader);
      function.run();
    }));
  }

  /** Starts a branch, and returns when it first waits. */
  public <T> CompletableFuture<T> start(Callable<T> body) {
    return requests.enter("async", caller -> {
      Branch branch = new Branch(caller.branch);
      BranchFuture<T> outcome = new BranchFuture<>(this, branch);
      Event completion = completionOf(outcome);
      scheduler.start(caller, branch, () -> WorkflowExecution.complete(outcome, () -> {
        Thread.currentThread().setContextClassLoader(loader);
        requests.checkRunning();
        try {
          return body.call();
        } finally {
          // A dependent stage runs before the future's earlier listeners, and may wait for an operation.
          scheduler.locked(() -> scheduler.fire(completion));
        }
      }));
      return outcome;
    });
  }

  /** Returns the index of the future that completes first. */
  public int first(List<? extends CompletableFuture<?>> futures) {
    return requests.enter("first", caller -> {
      List<Event> events = futures.stream().map(this::completionOf).toList();
      scheduler.await(caller, events);
      requests.checkRunning();
      return events.indexOf(events.stream().filter(event -> event.order != 0).min(Comparator.comparingLong(event -> event.order)).orElseThrow());
    });
  }

  /** Waits for a future, and throws its original exception. */
  public <T> T join(CompletableFuture<T> future) throws Exception {
    first(List.of(future));
    return WorkflowExecution.join(future);
  }

  void awaitIfScheduled(CompletableFuture<?> future) {
    scheduler.locked(() -> {
      if (!future.isDone() && scheduler.isOnScheduledThread()) {
        scheduler.await(scheduler.caller(), List.of(completionOf(future)));
      }
    });
  }

  void cancel(Branch branch) {
    // A finally block may cancel a branch after a suspension.
    if (!scheduler.isClosed()) {
      requests.enter("cancel", caller -> {
        branch.cancelled = true;
        requests.abandonCancelled(caller.branch != null);
        return null;
      });
    }
  }

  /** Records that a timed wait of the function has expired. */
  void onExpiredWait() {
    scheduler.locked(() -> {
      if (scheduler.isOnScheduledThread()) {
        requests.onForeignTimeout(NativeWait.of(Thread.currentThread()));
      }
    });
  }

  /** Sets a native timeout. If it expires before an operation ends, a replay would differ. */
  void onTimeout(CompletableFuture<?> future, long timeout, TimeUnit unit, Runnable expire) {
    NativeWait call = NativeWait.of(Thread.currentThread());
    scheduler.locked(() -> requests.notices.addTimeout(future, call));
    CompletableFuture<Boolean> expired = new CompletableFuture<Boolean>().completeOnTimeout(true, timeout, unit);
    future.whenComplete((value, error) -> expired.cancel(false));
    expired.thenRunAsync(() -> {
      scheduler.locked(() -> requests.onForeignTimeout(call));
      expire.run();
    }, WorkflowThreads.STEPS);
  }

  private Event completionOf(CompletableFuture<?> future) {
    Event event = new Event();
    if (future instanceof BranchFuture<?> own) {
      if (own.completion != null) {
        return own.completion;
      }
      own.completion = event;
    }
    future.whenComplete((value, error) -> scheduler.locked(() -> {
      if (!scheduler.isOnScheduledThread()) {
        requests.notices.nativeConcurrency("a CompletableFuture completes on the thread \"" + Thread.currentThread().getName() + "\"");
      }
      scheduler.fire(event);
      scheduler.dispatch();
    }));
    return event;
  }
}
