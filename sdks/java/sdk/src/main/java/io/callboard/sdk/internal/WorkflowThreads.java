package io.callboard.sdk.internal;

import java.util.Arrays;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The threads of workflow functions and steps. The pools are unbounded, because a function waits for its branches. */
final class WorkflowThreads {
  /** How long a thread that a function has created counts as part of the reaction to an outcome. */
  static final long NEW_THREAD_MS = 200;
  private static final long KEEP_ALIVE_SECONDS = 5;
  /** A thread that a function creates inherits this group. */
  private static final ThreadGroup BRANCH_GROUP = new ThreadGroup("callboard-workflow");
  private static final Map<Thread, Long> NEW_UNTIL = Collections.synchronizedMap(new WeakHashMap<>());

  static final Executor BRANCHES = pool(BRANCH_GROUP);
  static final Executor STEPS = pool(new ThreadGroup("callboard-step"));
  static final ScheduledExecutorService MONITOR =
      Executors.newSingleThreadScheduledExecutor(task -> daemon(BRANCH_GROUP.getParent(), task, "callboard-workflow-monitor"));

  private WorkflowThreads() {}

  /** Records that a scheduler observes the current thread. */
  static void markKnown() {
    NEW_UNTIL.put(Thread.currentThread(), System.nanoTime());
  }

  /** Returns whether a thread runs that some function has just created, for example with {@code thenApplyAsync}. */
  static boolean isNewThreadRunning() {
    Thread[] threads = new Thread[BRANCH_GROUP.activeCount()];
    long now = System.nanoTime();
    return Arrays.stream(threads, 0, BRANCH_GROUP.enumerate(threads))
        .filter(thread -> thread.getState() == Thread.State.RUNNABLE)
        .anyMatch(thread -> NEW_UNTIL.computeIfAbsent(thread, unseen -> now + TimeUnit.MILLISECONDS.toNanos(NEW_THREAD_MS)) - now > 0);
  }

  private static Executor pool(ThreadGroup group) {
    return new ThreadPoolExecutor(
        0, Integer.MAX_VALUE, KEEP_ALIVE_SECONDS, TimeUnit.SECONDS, new SynchronousQueue<>(), task -> daemon(group, task, group.getName()));
  }

  private static Thread daemon(ThreadGroup group, Runnable task, String name) {
    Thread thread = new Thread(group, task, name);
    thread.setDaemon(true);
    return thread;
  }
}
