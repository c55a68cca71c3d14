package io.callboard.sdk.internal;

import java.util.Collections;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;
import java.util.stream.Stream;

/** Finds the exceptions of futures that the function has neither joined nor passed on to another stage. Thread-safe. */
final class UnreadExceptions {
  private final Set<CompletableFuture<?>> unread = new LinkedHashSet<>();
  /** One exception can reach several stages, of which the function reads only one. */
  private final Set<Throwable> seen = Collections.newSetFromMap(new IdentityHashMap<>());
  private final Set<CompletableFuture<?>> collected = new HashSet<>();
  private final Set<CompletableFuture<?>> losers = new HashSet<>();
  /** The errors of shielded operations. */
  private final Set<Throwable> shielded = Collections.newSetFromMap(new IdentityHashMap<>());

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

  /** Adds the outcome of a loser of {@code wf.race}. */
  synchronized void addLoser(CompletableFuture<?> outcome) {
    unread.add(outcome);
    losers.add(outcome);
  }

  /** Records that the function deals with the future's failure, although it may not read it. A bug still counts. */
  synchronized void onCollected(CompletableFuture<?> future) {
    collected.add(future);
  }

  synchronized void onShieldedError(Throwable error) {
    shielded.add(error);
  }

  /** Makes an exception unread again, because the branch that has read it has not handled it. */
  synchronized void onThrown(Throwable thrown) {
    seen.remove(WorkflowExecution.unwrap(thrown));
  }

  /** Returns each unread bug once. */
  synchronized List<Throwable> takeBugs(Predicate<Throwable> isBug) {
    unread.removeIf(future -> future.isDone() && exceptionOf(future) == null);
    return done().map(UnreadExceptions::exceptionOf).filter(Objects::nonNull).filter(isBug).filter(seen::add).toList();
  }

  /** Returns the unread exceptions that {@link #takeBugs} has left. */
  synchronized List<Throwable> failures() {
    return done().filter(future -> !collected.contains(future)).flatMap(this::failuresOf).toList();
  }

  private Stream<Throwable> failuresOf(CompletableFuture<?> future) {
    Stream<Throwable> thrown = Stream.ofNullable(exceptionOf(future));
    if (!losers.contains(future)) {
      return thrown.filter(error -> !seen.contains(error));
    }
    // A race is meant to discard the outcome of a loser, so only a failed clean-up counts.
    return thrown.flatMap(error -> Stream.concat(Stream.of(error), Stream.of(error.getSuppressed()))).filter(shielded::contains);
  }

  private Stream<CompletableFuture<?>> done() {
    return unread.stream().filter(CompletableFuture::isDone);
  }

  /** Uses a plain stage, because the methods of a branch's future would count as a read. */
  private static Throwable exceptionOf(CompletableFuture<?> future) {
    return CompletableFuture.allOf(future).handle((value, error) -> WorkflowExecution.unwrap(error)).join();
  }
}
