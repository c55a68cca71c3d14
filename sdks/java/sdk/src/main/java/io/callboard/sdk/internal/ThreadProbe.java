package io.callboard.sdk.internal;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.Future;
import java.util.concurrent.locks.LockSupport;

/** Finds out whether a thread is really blocked. Its Java state stays WAITING from its wake-up until it gets a processor. */
final class ThreadProbe {
  static final ThreadLocal<ThreadProbe> CURRENT = ThreadLocal.withInitial(ThreadProbe::new);
  /** Enough for the id, the name and the state at the start of a task's status. */
  private static final int STATUS_BYTES = 48;

  final Thread thread = Thread.currentThread();
  /** The scheduler that the thread has used last. A pool's thread serves many executions. */
  volatile BranchScheduler scheduler;
  /** The kernel's status of the thread, or null if there is none. */
  private final Path status = statusFile();

  private ThreadProbe() {
    WorkflowThreads.markKnown();
  }

  boolean isRunning() {
    // The blocker of CompletableFuture.join knows whether it was released, and that of Future.get is the future.
    Object blocker = LockSupport.getBlocker(thread);
    boolean isReleased = blocker instanceof ForkJoinPool.ManagedBlocker managed ? managed.isReleasable() : blocker instanceof Future<?> task && task.isDone();
    return isReleased || thread.getState() == Thread.State.RUNNABLE || isRunnableInKernel();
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
      boolean isVirtual = Thread.currentThread().getClass().getSimpleName().equals("VirtualThread");
      return isVirtual ? null : Path.of("/proc").resolve(Files.readSymbolicLink(Path.of("/proc/thread-self"))).resolve("stat");
    } catch (IOException | UnsupportedOperationException notLinux) {
      return null;
    }
  }
}
