package io.callboard.sdk.internal;

import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.BranchScheduler.Event;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** Starts, joins and cancels the branches of an execution. Thread-safe. */
public final class WorkflowBranches {
  final UnreadExceptions unread = new UnreadExceptions();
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
      branch.future = outcome;
      Event completion = completionOf(outcome);
      scheduler.start(caller, branch, () -> WorkflowExecution.complete(outcome, () -> {
        Thread.currentThread().setContextClassLoader(loader);
        requests.checkRunning();
        try {
          return body.call();
        } catch (Exception e) {
          unread.onThrown(e);
          throw e;
        } finally {
          // A dependent stage runs before the future's earlier listeners, and may wait for an operation.
          scheduler.locked(() -> {
            branch.ended = true;
            // This finds allOf and anyOf, which call no method of the future.
            if (branch.hasDependents() && !branch.lost) {
              unread.remove(outcome);
            }
            scheduler.fire(completion);
          });
        }
      }));
      return outcome;
    });
  }

  /** Returns the index of the future that completes first, and marks the other branches as losers. */
  public int first(List<? extends CompletableFuture<?>> futures) {
    futures.forEach(this::checkOwn);
    int index = awaitAny(futures);
    scheduler.locked(() -> sourcesOf(futures).forEach(branch -> branch.lost = !branch.cancelled));
    onRead(futures.get(index));
    return index;
  }

  /** Waits until all futures have a result, or throws the first exception. */
  public void awaitAll(List<? extends CompletableFuture<?>> futures) throws Exception {
    futures.forEach(this::checkOwn);
    futures.forEach(unread::onCollected);
    List<CompletableFuture<?>> running = new ArrayList<>(futures);
    while (!running.isEmpty()) {
      WorkflowExecution.join(running.remove(awaitAny(running)));
    }
  }

  /** Returns the index of the future that completes first. */
  public int awaitAny(List<? extends CompletableFuture<?>> futures) {
    return requests.enter("first", caller -> {
      sourcesOf(futures).forEach(branch -> branch.lost = false);
      List<Event> events = futures.stream().map(this::completionOf).toList();
      scheduler.await(caller, events);
      requests.checkRunning();
      return events.indexOf(events.stream().filter(event -> event.order != 0).min(Comparator.comparingLong(event -> event.order)).orElseThrow());
    });
  }

  /** Waits for a future, and throws its original exception. */
  public <T> T join(CompletableFuture<T> future) throws Exception {
    awaitAny(List.of(future));
    return WorkflowExecution.join(future);
  }

  /** Returns the stage of a race between two futures, and marks the loser when the stage completes. */
  <T> CompletableFuture<T> either(CompletableFuture<?> one, CompletionStage<?> other, CompletableFuture<T> stage) {
    checkOwn(other);
    List<CompletableFuture<?>> rivals = List.of(one, other.toCompletableFuture());
    // A read of the stage must not count as a read of the loser.
    ((BranchFuture<T>) stage).source = null;
    listen(stage, () -> {
      sourcesOf(rivals).forEach(branch -> branch.lost = !branch.ended && !branch.cancelled);
      rivals.stream().filter(rival -> rival instanceof BranchFuture && !rival.isDone()).forEach(unread::add);
    });
    return stage;
  }

  /** Records that a branch has lost {@code wf.race}, so that nothing reads its outcome. */
  public void onLostRace(CompletableFuture<?> branch, String scope, CompletableFuture<?> outcome) {
    unread.addLoser(outcome);
    scheduler.locked(() -> {
      ((BranchFuture<?>) branch).source.lostScope = scope;
      requests.pending().forEach(requests::checkHandle);
    });
  }

  /** Warns about a future that a timer or another thread may complete. */
  void checkOwn(CompletionStage<?> future) {
    if (!(future instanceof BranchFuture)) {
      NativeWait call = NativeWait.of(Thread.currentThread());
      String user = call.place() == null ? "a dependent stage" : call.toString();
      scheduler.locked(() -> requests.notices.nativeConcurrency(user + " uses a future that does not come from wf.async"));
    }
  }

  void onRead(CompletableFuture<?> future) {
    scheduler.locked(() -> sourcesOf(List.of(future)).forEach(requests.losers::onRead));
  }

  void awaitIfScheduled(CompletableFuture<?> future) {
    scheduler.locked(() -> {
      if (!future.isDone() && scheduler.isOnScheduledThread()) {
        onRead(future);
        scheduler.await(scheduler.caller(), List.of(completionOf(future)));
      }
      if (future instanceof BranchFuture<?> own && own.source != null && own.source.future == own && scheduler.isOnScheduledThread()) {
        requests.canceller.awaitCleanUp(scheduler.caller(), own.source);
      }
      onRead(future);
      unread.onRead(future);
    });
  }

  void cancel(Branch branch) {
    // After a suspension, a timer's call must be reported although the future is done.
    if (branch.future.isDone() && !scheduler.isClosed()) {
      return;
    }
    try {
      requests.enter("cancel", caller -> {
        branch.lost = false;
        requests.canceller.cancel(branch, caller.branch != null);
        return null;
      });
    } catch (WorkflowExecution.Suspended e) {
      // A finally block may cancel a branch after a suspension.
    }
  }

  /** Records that a timed wait of the function has expired. */
  void onExpiredWait(CompletableFuture<?> future) {
    scheduler.locked(() -> {
      if (scheduler.isOnScheduledThread()) {
        requests.onExpiredWait(future);
      }
    });
  }

  /** Sets a native timeout. If it expires before an operation ends, a replay would differ. */
  void onTimeout(CompletableFuture<?> future, long timeout, TimeUnit unit, Runnable expire) {
    NativeWait call = NativeWait.of(Thread.currentThread());
    scheduler.locked(() -> requests.notices.addTimeout(future, call));
    CompletableFuture<Boolean> expired = new CompletableFuture<Boolean>().completeOnTimeout(true, timeout, unit);
    listen(future, () -> expired.cancel(false));
    expired.thenRunAsync(() -> {
      scheduler.locked(() -> requests.onForeignTimeout(call));
      expire.run();
    }, WorkflowThreads.STEPS);
  }

  private static Stream<Branch> sourcesOf(List<? extends CompletableFuture<?>> futures) {
    return futures.stream().filter(BranchFuture.class::isInstance).map(future -> ((BranchFuture<?>) future).source).filter(Objects::nonNull);
  }

  private Event completionOf(CompletableFuture<?> future) {
    Event event = new Event();
    if (future instanceof BranchFuture<?> own) {
      if (own.completion != null) {
        return own.completion;
      }
      own.completion = event;
    }
    listen(future, () -> {
      if (!scheduler.isOnScheduledThread()) {
        requests.notices.nativeConcurrency("a CompletableFuture completes on the thread \"" + Thread.currentThread().getName() + "\"");
      }
      scheduler.fire(event);
      scheduler.dispatch();
    });
    return event;
  }

  /** Runs an action with the lock when the future completes. It does not count as a read. */
  private void listen(CompletableFuture<?> future, Runnable action) {
    boolean isUnread = unread.remove(future);
    unread.remove(future.whenComplete((value, error) -> scheduler.locked(action)));
    if (isUnread) {
      unread.add(future);
    }
  }
}
