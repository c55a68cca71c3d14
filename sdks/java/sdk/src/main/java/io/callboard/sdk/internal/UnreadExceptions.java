package io.callboard.sdk.internal;

import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** Finds the exceptions of futures that the function has neither joined nor passed on to another stage. Thread-safe. */
final class UnreadExceptions {
  private final Set<CompletableFuture<?>> unread = new LinkedHashSet<>();
  /** One exception can reach several stages, of which the function reads only one. */
  private final Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());

  synchronized void add(CompletableFuture<?> future) {
    unread.add(future);
  }

  /** Returns whether the future was unread. */
  synchronized boolean remove(CompletableFuture<?> future) {
    return unread.remove(future);
  }

  synchronized void onRead(CompletableFuture<?> future) {
    unread.remove(future);
    if (future.isCompletedExceptionally()) {
      seen.add(exceptionOf(future));
    }
  }

  /** Returns each unread exception once. */
  synchronized List<Throwable> take() {
    List<CompletableFuture<?>> done = unread.stream().filter(CompletableFuture::isDone).toList();
    done.forEach(unread::remove);
    return done.stream().map(UnreadExceptions::exceptionOf).filter(Objects::nonNull).filter(seen::add).toList();
  }

  /** Uses a plain stage, because the methods of a branch's future would count as a read. */
  private static Throwable exceptionOf(CompletableFuture<?> future) {
    return CompletableFuture.allOf(future).handle((value, error) -> WorkflowExecution.unwrap(error)).join();
  }
}
