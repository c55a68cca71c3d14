package io.callboard.sdk.internal;

import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;

/**
 * Lets one shutdown hook wait for the others, in which web servers finish their requests. The JVM runs hooks in no order
 * and does not list them. They are recognised as the threads that were created before the exit began, and started after it.
 */
final class ShutdownHooks {
  private static final long POLL_MS = 10;

  private final Thread exiting = Thread.currentThread();
  /** An upper bound for the ids of existing threads. Thread ids increase in order of creation. */
  private final long firstLaterId = new Thread(() -> {}).getId();

  private final Set<Thread> started = Thread.getAllStackTraces().keySet();

  /** Must be called by the thread that is about to call {@link System#exit}. */
  ShutdownHooks() {}

  /**
   * Waits until the other hooks have finished. Must be called from a shutdown hook.
   *
   * @param ignored matches hooks that are waiting for this one, which would otherwise deadlock
   * @return false if they took longer than the timeout
   */
  boolean await(Duration timeout, Predicate<Thread> ignored) throws InterruptedException {
    long began = System.nanoTime();
    // The exiting thread starts all hooks, and then waits for them.
    while (exiting.getState() != Thread.State.WAITING || !running().stream().allMatch(ignored)) {
      if (Duration.ofNanos(System.nanoTime() - began).compareTo(timeout) >= 0) {
        return false;
      }
      Thread.sleep(POLL_MS);
    }
    return true;
  }

  private List<Thread> running() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getId() < firstLaterId && !started.contains(thread) && thread != Thread.currentThread())
        .toList();
  }
}
