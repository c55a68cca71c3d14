package io.callboard.sdk.internal;

import java.lang.reflect.InvocationTargetException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** Chooses the threads that turns run on. */
public final class TurnExecutors {
  private TurnExecutors() {}

  /**
   * Creates the executor for turns. On Java 24 and later, each turn gets a virtual thread. On earlier versions, a pool
   * adds threads for blocked turns, so that they do not starve other turns.
   *
   * @param threads the number of turns that the pool runs at the same time
   * @param blockedMax the maximum number of additional threads for blocked turns
   * @return the executor, which the caller must shut down
   */
  public static ExecutorService create(int threads, int blockedMax) {
    // Use the application's class loader, which differs from the system class loader in an executable jar or a
    // container.
    ClassLoader loader = Thread.currentThread().getContextClassLoader();
    ExecutorService virtual = virtualThreads();
    return virtual != null ? new ClassLoaderExecutor(virtual, loader) : new ClassLoaderExecutor(new GrowingPool(threads, blockedMax), loader);
  }

  /**
   * Returns a virtual thread executor, or null before Java 24. Uses reflection because the SDK is
   * built for Java 17.
   *
   * <p>Virtual threads are not used on Java 21 to 23. There, a virtual thread pins its carrier
   * thread while it blocks in a synchronized method. Many database drivers block that way, so a few
   * turns could starve all others.
   */
  private static ExecutorService virtualThreads() {
    if (Runtime.version().feature() < 24) {
      return null;
    }
    try {
      return (ExecutorService) Executors.class.getMethod("newVirtualThreadPerTaskExecutor").invoke(null);
    } catch (NoSuchMethodException | IllegalAccessException | InvocationTargetException e) {
      return null;
    }
  }

  /** Sets the context class loader before each task, in case an earlier task changed it. */
  private static final class ClassLoaderExecutor extends java.util.concurrent.AbstractExecutorService {
    private final ExecutorService threads;
    private final ClassLoader loader;

    ClassLoaderExecutor(ExecutorService threads, ClassLoader loader) {
      this.threads = threads;
      this.loader = loader;
    }

    @Override
    public void execute(Runnable task) {
      threads.execute(
          () -> {
            Thread.currentThread().setContextClassLoader(loader);
            task.run();
          });
    }

    @Override
    public void shutdown() {
      threads.shutdown();
    }

    @Override
    public java.util.List<Runnable> shutdownNow() {
      return threads.shutdownNow();
    }

    @Override
    public boolean isShutdown() {
      return threads.isShutdown();
    }

    @Override
    public boolean isTerminated() {
      return threads.isTerminated();
    }

    @Override
    public boolean awaitTermination(long timeout, java.util.concurrent.TimeUnit unit) throws InterruptedException {
      return threads.awaitTermination(timeout, unit);
    }
  }
}
