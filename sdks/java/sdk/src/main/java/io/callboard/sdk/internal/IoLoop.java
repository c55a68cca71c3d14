package io.callboard.sdk.internal;

import io.grpc.netty.shaded.io.netty.channel.EventLoop;
import io.grpc.netty.shaded.io.netty.channel.EventLoopGroup;
import io.grpc.netty.shaded.io.netty.channel.nio.NioEventLoopGroup;
import io.grpc.netty.shaded.io.netty.util.concurrent.DefaultThreadFactory;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/**
 * The single event loop of a host or client, which serves all of its connections. The mutable state of links, sessions
 * and transports is accessed only on this loop. User code never runs on it, because a blocked loop cannot respond to
 * pings.
 */
public final class IoLoop {
  private static final long BACKOFF_FIRST_MS = 50;
  /**
   * The maximum retry delay while a node is unreachable. It is short enough for a client to try
   * three addresses within a second, so a restarted node is found quickly.
   */
  private static final long RECONNECT_MAX_MS = 300;
  /** The maximum delay after a node has rejected a request, such as a call to a full mailbox. */
  private static final long REFUSED_MAX_MS = 5_000;

  private final NioEventLoopGroup group;
  private final EventLoop loop;

  /**
   * Creates the loop. Its thread starts with the first task.
   *
   * @param threadName the name of the thread
   */
  public IoLoop(String threadName) {
    group = new NioEventLoopGroup(1, new DefaultThreadFactory(threadName, true));
    loop = group.next();
  }

  EventLoopGroup group() {
    return group;
  }

  /**
   * Runs a task on the event loop, immediately if called from the loop's thread. The task is dropped if the loop is
   * closed.
   *
   * @param task the task
   */
  public void onLoop(Runnable task) {
    if (loop.inEventLoop()) {
      task.run();
    } else {
      nextTick(task);
    }
  }

  /**
   * Runs a task in the event loop's next tick, so that work that accumulates until then is batched.
   *
   * @param task the task
   */
  public void nextTick(Runnable task) {
    try {
      loop.execute(task);
    } catch (RejectedExecutionException closed) {
      // Drop the task. The loop is closed, and all pending work was failed when it closed.
    }
  }

  /**
   * Runs a task on the event loop after a delay.
   *
   * @param task the task
   * @param delayMs the delay in milliseconds
   * @return a callback that cancels the task
   */
  public Runnable later(Runnable task, long delayMs) {
    try {
      var scheduled = loop.schedule(task, delayMs, TimeUnit.MILLISECONDS);
      return () -> scheduled.cancel(false);
    } catch (RejectedExecutionException closed) {
      return () -> {};
    }
  }

  /** Shuts down the loop. */
  public void close() {
    group.shutdownGracefully(0, 500, TimeUnit.MILLISECONDS);
  }

  /**
   * Returns the delay before a retry, using exponential backoff with full jitter.
   *
   * @param failures the number of consecutive failures, at least 1
   * @param refused true if the node rejected the request, false if it is unreachable
   * @return the delay in milliseconds
   */
  public static long backoffMs(int failures, boolean refused) {
    long ceiling = Math.min(refused ? REFUSED_MAX_MS : RECONNECT_MAX_MS, BACKOFF_FIRST_MS << Math.min(failures - 1, 10));
    return ThreadLocalRandom.current().nextLong(ceiling + 1);
  }
}
