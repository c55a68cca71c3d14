package io.callboard.sdk.internal;

import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;

/**
 * Lets a shutdown hook wait for all other hooks, such as the hook in which a web server finishes
 * its requests. The JVM starts hooks in no defined order and has no API to list them. This class
 * therefore treats a thread as a hook if it was created before the exit began, but started only
 * afterwards.
 */
final class ShutdownHooks {
  private static final long POLL_MS = 10;

  private final Thread exiting = Thread.currentThread();
  /** An upper bound for the ids of existing threads. Thread ids increase in order of creation. */
  private final long firstLaterId = new Thread(() -> {}).threadId();

  private final Set<Thread> started = Thread.getAllStackTraces().keySet();

  /** Must be called by the thread that is about to call {@link System#exit}. */
  ShutdownHooks() {}

  /**
   * Waits until the other hooks have finished. Must be called from a shutdown hook.
   *
   * @param ignored selects the hooks not to wait for. A hook that is waiting for the calling hook
   *     must be ignored, or the two would deadlock
   * @return false if the other hooks took longer than the timeout
   */
  boolean await(Duration timeout, Predicate<Thread> ignored) throws InterruptedException {
    long began = System.nanoTime();
    // The exiting thread starts all hooks and then joins them. Until it is WAITING, some hooks may
    // not have started yet.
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
        .filter(thread -> thread.threadId() < firstLaterId && !started.contains(thread) && thread != Thread.currentThread())
        .toList();
  }
}
