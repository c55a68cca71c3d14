package io.callboard.sdk.internal;

import java.util.concurrent.Executor;

/**
 * Runs turns on a pool that adds threads for blocked turns. Virtual threads are not preempted, so a turn that had yielded
 * once would wait behind all CPU-bound turns, and time out.
 */
public final class TurnExecutor implements Executor {
  private final GrowingPool pool;
  /** The application's class loader, which differs from the system class loader in an executable jar or a container. */
  private final ClassLoader loader = Thread.currentThread().getContextClassLoader();

  /**
   * Creates the executor, which the caller must shut down.
   *
   * @param threads the number of turns that the pool runs at the same time
   * @param blockedMax the maximum number of additional threads for blocked turns
   */
  public TurnExecutor(int threads, int blockedMax) {
    pool = new GrowingPool(threads, blockedMax);
  }

  /** Sets the context class loader before each task, in case an earlier task changed it. */
  @Override
  public void execute(Runnable task) {
    pool.execute(
        () -> {
          Thread.currentThread().setContextClassLoader(loader);
          task.run();
        });
  }

  /** Rejects new tasks, and lets the accepted ones finish. */
  public void shutdown() {
    pool.shutdown();
  }
}
