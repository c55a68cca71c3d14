package io.callboard.sdk.internal;

import io.callboard.sdk.internal.BranchScheduler.Branch;
import io.callboard.sdk.internal.BranchScheduler.Event;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.function.Function;

/** The future of a branch, or a stage that depends on it. A scheduled thread waits for it through the scheduler. */
final class BranchFuture<T> extends CompletableFuture<T> {
  private final WorkflowBranches branches;
  /** The branch from which the future derives, or null for the outcome of a race. */
  volatile Branch source;
  /** Null until it is needed. The scheduler's lock guards it. */
  Event completion;

  BranchFuture(WorkflowBranches branches, Branch source) {
    this.branches = branches;
    this.source = source;
    branches.unread.add(this);
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    // The new stage handles or inherits the exception.
    branches.unread.remove(this);
    return new BranchFuture<>(branches, source);
  }

  /** The JDK calls this method when another stage starts to depend on this one. */
  @Override
  public CompletableFuture<T> toCompletableFuture() {
    branches.unread.remove(this);
    return this;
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
    branches.onRead(this);
    branches.unread.onRead(this);
    try {
      return super.get(timeout, unit);
    } catch (TimeoutException e) {
      branches.onExpiredWait(this);
      throw e;
    }
  }

  @Override
  public boolean isCompletedExceptionally() {
    boolean hasFailed = super.isCompletedExceptionally();
    if (hasFailed) {
      branches.unread.onCollected(this);
    }
    return hasFailed;
  }

  @Override
  public T getNow(T absent) {
    return isDone() ? join() : absent;
  }

  @Override
  public <U> CompletableFuture<U> applyToEither(CompletionStage<? extends T> other, Function<? super T, U> function) {
    return branches.either(this, other, super.applyToEither(other, function));
  }

  @Override
  public CompletableFuture<Void> acceptEither(CompletionStage<? extends T> other, Consumer<? super T> action) {
    return branches.either(this, other, super.acceptEither(other, action));
  }

  @Override
  public CompletableFuture<Void> runAfterEither(CompletionStage<?> other, Runnable action) {
    return branches.either(this, other, super.runAfterEither(other, action));
  }

  @Override
  public <U, V> CompletableFuture<V> thenCombine(CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> function) {
    branches.checkOwn(other);
    return super.thenCombine(other, function);
  }

  @Override
  public <U> CompletableFuture<U> thenCompose(Function<? super T, ? extends CompletionStage<U>> function) {
    return super.thenCompose(value -> {
      CompletionStage<U> next = function.apply(value);
      if (!next.toCompletableFuture().isDone()) {
        branches.checkOwn(next);
      }
      return next;
    });
  }

  @Override
  public boolean cancel(boolean mayInterruptIfRunning) {
    if (source != null && source.future == this) {
      branches.cancel(source);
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
