package io.callboard.sdk.internal;

import java.lang.reflect.InvocationTargetException;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Runs turns. On Java 24 and later, each turn gets a virtual thread. On earlier versions, a pool adds threads for
 * blocked turns, so that they do not starve other turns.
 */
public final class TurnExecutor implements Executor {
  /** The application's class loader, which differs from the system class loader in an executable jar or a container. */
  private final ClassLoader loader = Thread.currentThread().getContextClassLoader();

  private final Executor delegate;
  private final Runnable shutdown;

  /**
   * Creates the executor, which the caller must shut down.
   *
   * @param threads the number of turns that the pool runs at the same time
   * @param blockedMax the maximum number of additional threads for blocked turns
   */
  public TurnExecutor(int threads, int blockedMax) {
    ExecutorService virtual = virtualThreads();
    if (virtual != null) {
      delegate = virtual;
      shutdown = virtual::shutdown;
    } else {
      GrowingPool pool = new GrowingPool(threads, blockedMax);
      delegate = pool;
      shutdown = pool::shutdown;
    }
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
  @Override
  public void execute(Runnable task) {
    delegate.execute(
        () -> {
          Thread.currentThread().setContextClassLoader(loader);
          task.run();
        });
  }

  /** Rejects new tasks, and lets the accepted ones finish. */
  public void shutdown() {
    shutdown.run();
  }
}
