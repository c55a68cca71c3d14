package io.callboard.sdk.internal;

import io.callboard.host.v1.ForeignWait;
import io.callboard.sdk.internal.BranchScheduler.Participant;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Finds out when the threads of an execution have ended or are blocked outside the SDK. The scheduler's lock guards it. */
final class BranchMonitor {
  /** How long a running thread delays others. It may be polling for their results. */
  private static final long BUSY_MS_MAX = 15_000;
  /** How long {@code Thread.sleep} delays other threads. After a longer sleep, later ones do not delay them. */
  private static final long SLEEP_MS_MAX = 1_000;
  /** How many idle threads of executors are observed, because they may get the function's next task. */
  private static final int WORKERS_MAX = 16;
  private static final long POLL_NANOS = 100_000;
  /** The interval of the search for foreign waits, while no outcome is queued. */
  private static final long INSPECTION_NANOS = 25_000_000;

  private final BranchScheduler scheduler;
  private final ReplayNotices notices;
  /** The threads that do not wait for the scheduler, with their wait if it is known. */
  private final Map<Participant, NativeWait> outside = new LinkedHashMap<>();
  private final Set<Participant> workers = new HashSet<>();
  /** The threads that have exceeded {@link #BUSY_MS_MAX}. */
  private final Set<Participant> overdue = new HashSet<>();
  private Participant current;
  private long wokenAt;
  /** True if all threads were seen waiting since the last wake-up. */
  private boolean settled;
  private boolean hasNative;
  private boolean overslept;
  private boolean pollScheduled;
  private boolean inspectionScheduled;

  BranchMonitor(BranchScheduler scheduler, ReplayNotices notices) {
    this.scheduler = scheduler;
    this.notices = notices;
  }

  void onWake(Participant woken) {
    noticeHeldUp(woken);
    current = woken;
    wokenAt = System.nanoTime();
    settled = false;
    outside.put(woken, null);
    scheduleInspection();
  }

  /**
   * Warns if a branch is blocked outside the SDK while another thread runs, or at a suspension. This includes a wait for
   * a plain future, whose timeout cannot be seen. A timeout of any length thus cannot compete with an operation unnoticed.
   */
  void noticeHeldUp(Participant running) {
    outside.forEach((other, wait) -> {
      if (other != running && other.branch != null && wait != null && !wait.isSleep()) {
        notices.nativeConcurrency("a branch is held up by " + wait + (wait.isOnFuture() ? ", on a future whose timeouts the SDK cannot see" : ""));
      }
    });
  }

  boolean hasWoken(Participant participant) {
    return current == participant;
  }

  boolean hasBranchOutside() {
    return outside.keySet().stream().anyMatch(participant -> participant.branch != null);
  }

  void onWait(Participant waiting) {
    outside.remove(waiting);
    workers.remove(waiting);
    overdue.remove(waiting);
  }

  /** Called before each request. Returns the wait that a foreign event has ended, or null. */
  NativeWait onRequest(Participant caller) {
    if (caller.branch == null && !hasNative) {
      hasNative = true;
      notices.nativeConcurrency("the operation at " + NativeWait.of(Thread.currentThread()).place() + " runs on a thread that the SDK does not schedule");
    }
    NativeWait ended = outside.put(caller, null);
    if (!settled) {
      return null;
    }
    onWake(caller);
    return overdue.contains(caller) ? null : ended;
  }

  /** Returns whether all threads wait. Otherwise, the monitor dispatches once they do. */
  boolean allowsNext() {
    if (settled || outside.isEmpty() && !hasNative) {
      return true;
    }
    if (!pollScheduled) {
      pollScheduled = true;
      checkLater(Math.min(INSPECTION_NANOS, POLL_NANOS + (System.nanoTime() - wokenAt) / 4), () -> pollScheduled = false);
    }
    return false;
  }

  /** Returns a wait that a suspension would lose, or null. */
  ForeignWait foreignWait(boolean hasOperations) {
    ForeignWait found = null;
    for (Participant participant : outside.keySet()) {
      NativeWait wait = NativeWait.of(participant.probe.thread);
      boolean isOwn = wait.place() != null && participant.probe.scheduler == scheduler;
      if (isOwn && (wait.timed() || overdue.contains(participant) || !hasOperations) && (found == null || found.getUncertain())) {
        boolean certain = participant.branch != null && wait.timed() && (wait.isSleep() || wait.isOnFuture());
        found = ForeignWait.newBuilder().setDescription(wait.toString()).setUncertain(!certain).build();
      }
    }
    return found;
  }

  private void scheduleInspection() {
    if (!inspectionScheduled && !settled && !outside.isEmpty()) {
      inspectionScheduled = true;
      checkLater(INSPECTION_NANOS, () -> inspectionScheduled = false);
    }
  }

  private void checkLater(long delayNanos, Runnable first) {
    WorkflowThreads.MONITOR.schedule(() -> scheduler.locked(() -> {
      first.run();
      if (!scheduler.isClosed()) {
        check();
        scheduler.dispatch();
        scheduleInspection();
      }
    }), delayNanos, TimeUnit.NANOSECONDS);
  }

  private void check() {
    outside.keySet().removeIf(this::hasLeft);
    workers.removeIf(this::hasLeft);
    long elapsedMs = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - wokenAt);
    if (settled || isAnyRunning(elapsedMs)) {
      return;
    }
    Map<Participant, NativeWait> waits = new LinkedHashMap<>(outside);
    waits.replaceAll((participant, known) -> known == null || !scheduler.hasBacklog() ? NativeWait.of(participant.probe.thread) : known);
    // A thread may have woken another one, and blocked, during the first pass.
    if (isAnyRunning(elapsedMs)) {
      return;
    }
    waits.forEach(this::recordWait);
    boolean sleeps = waits.containsKey(current) && waits.get(current).isSleep();
    overslept |= sleeps && elapsedMs >= SLEEP_MS_MAX;
    settled = !sleeps || overslept;
    if (!settled) {
      outside.replace(current, null);
    }
  }

  private void recordWait(Participant participant, NativeWait wait) {
    if (wait.place() == null && participant.branch == null) {
      outside.remove(participant);
      if (workers.size() < WORKERS_MAX) {
        workers.add(participant);
      }
      return;
    }
    outside.put(participant, wait);
    if (wait.timed()) {
      notices.foreignWait(wait, false);
    }
  }

  private boolean hasLeft(Participant participant) {
    return participant.branch == null && (participant.probe.scheduler != scheduler || !participant.probe.thread.isAlive());
  }

  private boolean isAnyRunning(long elapsedMs) {
    for (Participant participant : outside.keySet()) {
      if (participant.resuming) {
        return true;
      }
      if (!overdue.contains(participant) && participant.probe.isRunning(scheduler)) {
        outside.replace(participant, null);
        if (elapsedMs < BUSY_MS_MAX) {
          return true;
        }
        overdue.add(participant);
      }
    }
    if (elapsedMs >= WorkflowThreads.NEW_THREAD_MS) {
      // These threads are probably busy with other work.
      workers.removeIf(worker -> worker.probe.isRunning(scheduler));
    } else if (workers.stream().anyMatch(worker -> worker.probe.isRunning(scheduler)) || WorkflowThreads.isNewThreadRunning()) {
      return true;
    }
    return scheduler.lock.hasQueuedThreads();
  }
}
