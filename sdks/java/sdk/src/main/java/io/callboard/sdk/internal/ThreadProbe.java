package io.callboard.sdk.internal;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadInfo;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.locks.AbstractOwnableSynchronizer;
import java.util.concurrent.locks.LockSupport;

/** Finds out whether a thread is really blocked. Its Java state stays WAITING from its wake-up until it gets a processor. */
final class ThreadProbe {
  static final ThreadLocal<ThreadProbe> CURRENT = ThreadLocal.withInitial(ThreadProbe::new);
  /** Enough for the id, the name and the state at the start of a task's status. */
  private static final int STATUS_BYTES = 48;
  private static final boolean HAS_MANAGEMENT = ModuleLayer.boot().findModule("java.management").isPresent();

  final Thread thread = Thread.currentThread();
  /** The scheduler that the thread has used last. A pool's thread serves many executions. */
  volatile BranchScheduler scheduler;
  /** The kernel's status of the thread, or null if there is none. */
  private final Path status = statusFile();

  private ThreadProbe() {
    WorkflowThreads.markKnown();
  }

  boolean isRunning(BranchScheduler execution) {
    // The blocker of CompletableFuture.join knows whether it was released, and that of Future.get is the future.
    Object blocker = LockSupport.getBlocker(thread);
    boolean isReleased = blocker instanceof ForkJoinPool.ManagedBlocker managed ? managed.isReleasable() : blocker instanceof Future<?> task && task.isDone();
    return isReleased || thread.getState() == Thread.State.RUNNABLE || isRunnableInKernel() || isContending(blocker, execution);
  }

  /** Returns whether the thread waits for a lock that no thread of its execution holds, such as that of a logger. */
  private boolean isContending(Object blocker, BranchScheduler execution) {
    boolean mayWaitForLock = thread.getState() == Thread.State.BLOCKED || blocker instanceof AbstractOwnableSynchronizer;
    ThreadInfo info = mayWaitForLock && HAS_MANAGEMENT ? ManagementFactory.getThreadMXBean().getThreadInfo(thread.threadId()) : null;
    if (info == null) {
      return false;
    }
    boolean isParked = info.getThreadState() == Thread.State.WAITING || info.getThreadState() == Thread.State.TIMED_WAITING;
    return info.getLockOwnerId() < 0 ? !isParked || String.valueOf(info.getLockName()).contains("ReentrantLock") : !execution.hasThread(info.getLockOwnerId());
  }

  private boolean isRunnableInKernel() {
    if (status == null) {
      return false;
    }
    try (InputStream file = new FileInputStream(status.toFile())) {
      String text = new String(file.readNBytes(STATUS_BYTES), StandardCharsets.ISO_8859_1);
      return text.startsWith(") R", text.lastIndexOf(')'));
    } catch (IOException ended) {
      return false;
    }
  }

  private static Path statusFile() {
    try {
      return Thread.currentThread().isVirtual() ? null : Path.of("/proc").resolve(Files.readSymbolicLink(Path.of("/proc/thread-self"))).resolve("stat");
    } catch (IOException | UnsupportedOperationException notLinux) {
      return null;
    }
  }
}
