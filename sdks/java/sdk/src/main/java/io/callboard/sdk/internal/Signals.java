package io.callboard.sdk.internal;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/**
 * Drains the hosts of this process on SIGTERM or SIGINT. The first signal drains the hosts, waits for the threads that
 * called {@code awaitShutdown()}, such as {@code main}, and exits with code 0. A second signal exits immediately. If
 * the JVM does not support signal handlers, a shutdown hook drains the hosts instead, and the JVM chooses the exit
 * code.
 *
 * <p>If the process has a client, the order is reversed: the exit starts first, and the hosts drain after the other
 * shutdown hooks. Web servers finish their requests in those hooks, and the requests may call actors. Without a client,
 * the hosts drain first, because hooks also close resources that turns need, such as the log.
 */
public final class Signals {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  /** The time that the program has to clean up after its hosts have stopped. */
  private static final Duration FINISH_MAX = Duration.ofSeconds(10);

  private static final List<HostRunner> HOSTS = new ArrayList<>();
  /** The threads that are in {@code awaitShutdown()}, or were when the signal arrived. */
  private static final Set<Thread> WAITING = new LinkedHashSet<>();
  private static boolean installed;
  private static boolean shutdownRequested;
  private static boolean hasClient;
  /** The shutdown hooks to wait for. Null unless the hosts drain in a shutdown hook. */
  private static volatile ShutdownHooks otherHooks;

  private Signals() {}

  /**
   * Registers a host to be drained on a signal.
   *
   * @param host the host
   */
  public static synchronized void drainOnSignal(HostRunner host) {
    HOSTS.add(host);
    host.done().whenComplete((nothing, error) -> forget(host));
    if (!installed) {
      installed = true;
      if (!handle("TERM") || !handle("INT")) {
        Runtime.getRuntime().addShutdownHook(new Thread(Signals::drainAll, "callboard-drain"));
      } else {
        Runtime.getRuntime().addShutdownHook(new Thread(Signals::atExit, "callboard-end"));
      }
    }
  }

  /** Records that the process has a client, so other code in it may call actors. */
  public static synchronized void clientCreated() {
    hasClient = true;
  }

  /**
   * Records that the calling thread is waiting for a host to stop. After a signal, the exit is delayed until this
   * thread has finished.
   */
  public static synchronized void beginAwait() {
    // Do not wait for a thread of a pool. It keeps running after its task, so joining it would only
    // time out.
    boolean pooled =
        StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getClassName().startsWith("java.util.concurrent.")));
    if (!pooled) {
      WAITING.add(Thread.currentThread());
    }
  }

  /** Records that the calling thread has stopped waiting. */
  public static synchronized void endAwait() {
    if (!shutdownRequested) {
      WAITING.remove(Thread.currentThread());
    }
  }

  private static void atExit() {
    ShutdownHooks hooks = otherHooks;
    if (hooks == null) {
      warn();
      return;
    }
    try {
      if (!hooks.await(longestDrainTimeout(), Signals::isWaiting)) {
        // Write to stderr, because another shutdown hook may already have closed the log.
        System.err.println("A shutdown hook has not ended within the drain timeout; draining the Callboard host.");
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    drainAll();
  }

  private static synchronized boolean isWaiting(Thread thread) {
    return WAITING.contains(thread);
  }

  private static synchronized Duration longestDrainTimeout() {
    return HOSTS.stream().map(HostRunner::drainTimeout).max(Duration::compareTo).orElse(FINISH_MAX);
  }

  private static synchronized boolean drainsLast() {
    return hasClient && !HOSTS.isEmpty();
  }

  /**
   * Warns if the program exits while a host is running. Hosts use daemon threads, so a {@code main} without
   * {@code awaitShutdown()} exits immediately.
   */
  private static synchronized void warn() {
    if (!shutdownRequested && !HOSTS.isEmpty()) {
      // Write to stderr, because another shutdown hook may already have closed the log.
      System.err.println("The program is exiting while its host is running: call awaitShutdown() at the end of main, or close() the host first.");
    }
  }

  private static synchronized void forget(HostRunner host) {
    HOSTS.remove(host);
  }

  /**
   * Installs a signal handler. Uses reflection, because {@code sun.misc.Signal} is in every JDK but not in the Java
   * standard.
   */
  private static boolean handle(String signal) {
    try {
      Class<?> type = Class.forName("sun.misc.Signal");
      Class<?> handlerType = Class.forName("sun.misc.SignalHandler");
      Object raised = type.getConstructor(String.class).newInstance(signal);
      int number = (int) type.getMethod("getNumber").invoke(raised);
      InvocationHandler handler =
          (proxy, method, arguments) ->
              switch (method.getName()) {
                case "handle" -> {
                  signalled(number);
                  yield null;
                }
                case "equals" -> proxy == arguments[0];
                case "hashCode" -> System.identityHashCode(proxy);
                default -> "callboard drain on " + signal;
              };
      Object proxy =
          Proxy.newProxyInstance(Signals.class.getClassLoader(), new Class<?>[] {handlerType}, handler);
      type.getMethod("handle", type, handlerType).invoke(null, raised, proxy);
      return true;
    } catch (ReflectiveOperationException | IllegalArgumentException e) {
      LOG.log(System.Logger.Level.DEBUG, "no handler for SIG" + signal, e);
      return false;
    }
  }

  private static void signalled(int number) {
    synchronized (Signals.class) {
      if (shutdownRequested) {
        Runtime.getRuntime().halt(128 + number);
      }
      shutdownRequested = true;
    }
    LOG.log(System.Logger.Level.INFO, "draining; a second signal exits immediately");
    Thread drain =
        new Thread(
            () -> {
              if (drainsLast()) {
                otherHooks = new ShutdownHooks();
              } else {
                drainAll();
              }
              System.exit(0);
            },
            "callboard-drain");
    drain.setDaemon(true);
    drain.start();
  }

  private static void drainAll() {
    List<HostRunner> hosts;
    synchronized (Signals.class) {
      shutdownRequested = true;
      hosts = List.copyOf(HOSTS);
    }
    hosts.forEach(HostRunner::drain);
    CompletableFuture<?>[] ends =
        hosts.stream().map(host -> host.done().exceptionally(e -> null)).toArray(CompletableFuture[]::new);
    CompletableFuture.allOf(ends).join();
    finish();
  }

  private static void finish() {
    List<Thread> threads;
    synchronized (Signals.class) {
      threads = List.copyOf(WAITING);
    }
    long end = System.nanoTime() + FINISH_MAX.toNanos();
    try {
      for (Thread thread : threads) {
        thread.join(Math.max(1, (end - System.nanoTime()) / 1_000_000));
        if (thread.isAlive()) {
          LOG.log(System.Logger.Level.WARNING, "exiting although thread {0} is still running after awaitShutdown()", thread.getName());
        }
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}
