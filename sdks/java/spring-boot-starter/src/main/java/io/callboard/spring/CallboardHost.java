package io.callboard.spring;

import io.callboard.sdk.CallException;
import io.callboard.sdk.Host;
import io.callboard.sdk.HostHealth;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;
import java.util.function.Supplier;
import org.springframework.context.SmartLifecycle;

/** Starts and drains the host together with the application context. */
public final class CallboardHost implements SmartLifecycle {
  /**
   * The lifecycle phase. It is below the phases of web servers and message listeners, which call actors. It is above
   * those of task executors and connection factories, which actions use.
   */
  public static final int PHASE = DEFAULT_PHASE - 4096;

  private static final HostHealth STOPPED = new HostHealth(false, List.of(), Optional.of("the host is not running"));

  private record Running(Host host, CompletableFuture<Void> stopped) {}

  private final Supplier<Host.Builder> builder;
  private final Duration startupTimeout;
  private volatile Running running;

  CallboardHost(Supplier<Host.Builder> builder, Duration startupTimeout) {
    this.builder = builder;
    this.startupTimeout = startupTimeout;
  }

  /** Returns whether the host has a session with a node, and the reason if it has none. */
  public HostHealth health() {
    Running current = running;
    return current == null ? STOPPED : current.host().health();
  }

  @Override
  public synchronized void start() {
    if (running != null) {
      return;
    }
    Host host = builder.get().drainOnSignal(false).start();
    try {
      awaitRegistration(host);
    } catch (HostStartException e) {
      host.close();
      throw e;
    }
    running = new Running(host, new CompletableFuture<>());
    // The host has only daemon threads, so an application without a web server would exit.
    Thread keepAlive = new Thread(running.stopped()::join, "callboard-keep-alive");
    keepAlive.setDaemon(false);
    keepAlive.start();
  }

  private void awaitRegistration(Host host) {
    if (startupTimeout.isZero()) {
      return;
    }
    try {
      host.awaitReady(startupTimeout);
    } catch (CallException e) {
      throw new HostStartException(
          "The Callboard node rejected this host: " + e,
          "Correct the actor type or the credentials that the description names.",
          e);
    } catch (TimeoutException e) {
      throw new HostStartException(
          "No Callboard node accepted this host within " + startupTimeout.toMillis() + " ms: " + host.health().reason().orElse(""),
          "Check callboard.server and that the node is running. To start without a node, set callboard.host.startup-timeout=0.",
          e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new HostStartException("The Callboard host was interrupted while it waited for a node.", "Start the application again.", e);
    }
  }

  /** Blocks during the drain. After an asynchronous stop, Spring's phase timeout could close beans that turns still use. */
  @Override
  public synchronized void stop() {
    if (running == null) {
      return;
    }
    try {
      running.host().close();
    } finally {
      running.stopped().complete(null);
      running = null;
    }
  }

  @Override
  public boolean isRunning() {
    return running != null;
  }

  @Override
  public int getPhase() {
    return PHASE;
  }
}
