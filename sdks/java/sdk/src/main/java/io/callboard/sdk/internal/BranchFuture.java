package io.callboard.sdk.internal;

import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.BranchScheduler.Event;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** The future of a branch, or a stage that depends on it. A scheduled thread waits for it through the scheduler. */
final class BranchFuture<T> extends CompletableFuture<T> {
  private final WorkflowBranches branches;
  /** Null for a dependent stage. */
  private final Branch branch;
  /** Null until it is needed. The scheduler's lock guards it. */
  Event completion;

  BranchFuture(WorkflowBranches branches, Branch branch) {
    this.branches = branches;
    this.branch = branch;
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    return new BranchFuture<>(branches, null);
  }

  @Override
  public T join() {
    branches.awaitIfScheduled(this);
    return super.join();
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    branches.awaitIfScheduled(this);
    return super.get();
  }

  @Override
  public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
    try {
      return super.get(timeout, unit);
    } catch (TimeoutException e) {
      branches.onExpiredWait();
      throw e;
    }
  }

  @Override
  public boolean cancel(boolean mayInterruptIfRunning) {
    if (branch != null && !isDone()) {
      branches.cancel(branch);
    }
    return super.cancel(mayInterruptIfRunning);
  }

  @Override
  public CompletableFuture<T> orTimeout(long timeout, TimeUnit unit) {
    branches.onTimeout(this, timeout, unit, () -> completeExceptionally(new TimeoutException()));
    return this;
  }

  @Override
  public CompletableFuture<T> completeOnTimeout(T value, long timeout, TimeUnit unit) {
    branches.onTimeout(this, timeout, unit, () -> complete(value));
    return this;
  }
}
