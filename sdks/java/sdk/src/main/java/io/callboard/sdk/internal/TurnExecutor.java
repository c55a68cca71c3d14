package io.callboard.sdk.internal;

import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/** Runs each turn on a virtual thread, so that blocked turns do not starve other turns. The owner must shut it down. */
public final class TurnExecutor implements Executor {
  /** The application's class loader, which differs from the system class loader in an executable jar or a container. */
  private final ClassLoader loader = Thread.currentThread().getContextClassLoader();

  private final ExecutorService threads = Executors.newThreadPerTaskExecutor(Thread.ofVirtual().name("callboard-turn").factory());

  @Override
  public void execute(Runnable task) {
    threads.execute(
        () -> {
          Thread.currentThread().setContextClassLoader(loader);
          task.run();
        });
  }

  /** Rejects new tasks, and lets the accepted ones finish. */
  public void shutdown() {
    threads.shutdown();
  }
}
