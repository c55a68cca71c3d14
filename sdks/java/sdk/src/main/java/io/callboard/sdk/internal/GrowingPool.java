package io.callboard.sdk.internal;

import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.util.HashMap;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.ForkJoinWorkerThread;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A pool of platform threads for turns. A fixed number of turns run at a time. If the running turns block, for example
 * on a database, threads are added for the waiting turns. No threads are added for CPU-bound turns, because that would
 * only slow each of them down.
 *
 * <p>When a turn waits for another actor's reply, the underlying {@link ForkJoinPool} knows that
 * the thread is blocked, and adds a thread immediately. Other blocking is detected by a monitor
 * thread, which samples each thread's CPU time while turns are waiting.
 */
final class GrowingPool implements Executor {
  private static final long SAMPLE_MS = 50;
  /** A thread that used less CPU time than this between two samples is considered blocked. */
  private static final long CPU_BOUND_NANOS = TimeUnit.MILLISECONDS.toNanos(SAMPLE_MS) / 20;
  private static final int IDLE_SECONDS = 60;

  private final AtomicInteger number = new AtomicInteger();
  private final Queue<Runnable> waiting = new ConcurrentLinkedQueue<>();
  private final Set<Thread> working = ConcurrentHashMap.newKeySet();
  private final AtomicInteger added = new AtomicInteger();
  private final int addedMax;
  private final int threads;
  private final ForkJoinPool pool;
  private final ThreadMXBean times = ManagementFactory.getThreadMXBean();
  private final Object monitorLock = new Object();
  private volatile boolean monitoring;

  /** Creates a pool that runs {@code threads} turns at a time, plus up to {@code blockedMax} blocked ones. */
  GrowingPool(int threads, int blockedMax) {
    this.threads = threads;
    this.addedMax = blockedMax;
    ForkJoinPool.ForkJoinWorkerThreadFactory factory =
        owner -> {
          ForkJoinWorkerThread thread = ForkJoinPool.defaultForkJoinWorkerThreadFactory.newThread(owner);
          thread.setName(nextName());
          thread.setDaemon(true);
          return thread;
        };
    pool =
        new ForkJoinPool(
            threads,
            factory,
            null,
            true, // first in, first out
            threads,
            threads + blockedMax,
            threads,
            full -> true,
            IDLE_SECONDS,
            TimeUnit.SECONDS);
  }

  private String nextName() {
    return "callboard-turn-" + number.incrementAndGet();
  }

  @Override
  public void execute(Runnable task) {
    waiting.add(task);
    pool.execute(this::runNext);
    startMonitorIfFull();
  }

  private boolean runNext() {
    Runnable task = waiting.poll();
    if (task == null) {
      return false;
    }
    Thread thread = Thread.currentThread();
    working.add(thread);
    startMonitorIfFull();
    try {
      task.run();
    } finally {
      working.remove(thread);
    }
    return true;
  }

  // === blocked threads ===

  private void startMonitorIfFull() {
    if (monitoring || working.size() < threads || waiting.isEmpty()) {
      return;
    }
    synchronized (monitorLock) {
      if (!monitoring) {
        monitoring = true;
        Thread monitor = new Thread(this::monitorUntilQueueIsEmpty, "callboard-turn-watch");
        monitor.setDaemon(true);
        monitor.start();
      }
    }
  }

  private void monitorUntilQueueIsEmpty() {
    Map<Thread, Long> before = cpuNanos();
    while (true) {
      synchronized (monitorLock) {
        // Clear the flag before checking the queue. If another thread adds a turn concurrently, either this check sees
        // the turn, or the other thread starts a new monitor.
        monitoring = false;
        if (waiting.isEmpty() || pool.isTerminated()) {
          return;
        }
        monitoring = true;
      }
      try {
        Thread.sleep(SAMPLE_MS);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
      Map<Thread, Long> now = cpuNanos();
      int computing = computing(before, now);
      grow(computing == 0 ? Math.max(threads, now.size()) : threads - computing);
      before = now;
    }
  }

  /** Returns the CPU time of each thread that is running a task. */
  private Map<Thread, Long> cpuNanos() {
    boolean known = times.isThreadCpuTimeSupported() && times.isThreadCpuTimeEnabled();
    Map<Thread, Long> nanos = new HashMap<>();
    for (Thread thread : working) {
      nanos.put(thread, known ? times.getThreadCpuTime(thread.threadId()) : 0);
    }
    return nanos;
  }

  /** Counts the threads that used CPU time between two samples. Threads without an earlier sample count too. */
  private static int computing(Map<Thread, Long> before, Map<Thread, Long> now) {
    int computing = 0;
    for (Map.Entry<Thread, Long> thread : now.entrySet()) {
      Long then = before.get(thread.getKey());
      if (then == null || thread.getValue() - then > CPU_BOUND_NANOS) {
        computing++;
      }
    }
    return computing;
  }

  private void grow(int places) {
    int wanted = Math.min(Math.min(waiting.size(), places), addedMax - added.get());
    for (int i = 0; i < wanted; i++) {
      added.incrementAndGet();
      Thread thread = new Thread(this::runWhileThereIsWork, nextName());
      thread.setDaemon(true);
      thread.start();
    }
  }

  private void runWhileThereIsWork() {
    try {
      boolean more = true;
      while (more) {
        more = runNext();
      }
    } finally {
      added.decrementAndGet();
    }
  }

  void shutdown() {
    pool.shutdown();
  }
}
