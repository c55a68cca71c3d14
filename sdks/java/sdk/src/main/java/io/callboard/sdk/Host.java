package io.callboard.sdk;

import io.callboard.sdk.internal.BuildLabel;
import io.callboard.sdk.internal.ConnectionSettings;
import io.callboard.sdk.internal.HostEnvironment;
import io.callboard.sdk.internal.HostRunner;
import io.callboard.sdk.internal.HostSettings;
import io.callboard.sdk.internal.Registration;
import io.callboard.sdk.internal.Signals;
import io.callboard.sdk.internal.StrictLimit;
import io.callboard.sdk.internal.Token;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnExecutor;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.WorkflowExecution;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Runs actors for a Callboard cluster. A host connects to every node, registers its actor types, and runs the turns
 * that the nodes send. When a connection is lost, it reconnects indefinitely.
 *
 * <pre>{@code
 * Host.builder().actor(Counter::new).server("127.0.0.1:7070").start().awaitShutdown();
 * }</pre>
 */
public final class Host implements AutoCloseable {
  private final HostRunner runner;

  private Host(HostRunner runner) {
    this.runner = runner;
  }

  /**
   * Returns a builder for a host.
   *
   * @return a builder
   */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Returns whether the host has a session with a node, and the reason if it has none. Does not block.
   *
   * @return the current health
   */
  public HostHealth health() {
    return runner.health();
  }

  /**
   * Waits until a node has accepted the host's registration. Returns immediately if the host already has a session.
   *
   * @param timeout the maximum time to wait
   * @return this host
   * @throws CallException if the node rejected the registration
   * @throws TimeoutException if the timeout expires; the host keeps trying to connect
   * @throws InterruptedException if the thread is interrupted
   */
  public Host awaitReady(Duration timeout) throws TimeoutException, InterruptedException {
    try {
      runner.ready().get(timeout.toNanos(), TimeUnit.NANOSECONDS);
      return this;
    } catch (ExecutionException e) {
      throw refusal(e.getCause());
    } catch (TimeoutException e) {
      throw new TimeoutException(
          "no node accepted the host's registration within " + timeout.toMillis() + " ms; the host keeps trying: " + health().reason().orElse(""));
    } catch (CancellationException e) {
      throw new IllegalStateException("the host is closed", e);
    }
  }

  /**
   * Waits until the host has stopped because of a signal, a call to {@link #close}, or a rejected registration. After a
   * signal, the calling thread has 10 seconds to clean up before the process exits.
   *
   * @throws CallException if the node rejected the host
   */
  public void awaitShutdown() {
    Signals.beginAwait();
    try {
      runner.done().join();
    } catch (CompletionException e) {
      throw refusal(e.getCause());
    } finally {
      Signals.endAwait();
    }
  }

  private static RuntimeException refusal(Throwable cause) {
    return cause instanceof RuntimeException unchecked ? unchecked : new IllegalStateException(cause);
  }

  /**
   * Drains the host: stops accepting turns, finishes the accepted ones, and closes the sessions. Blocks until that is
   * done.
   */
  @Override
  public void close() {
    runner.drain();
    runner.done().exceptionally(refused -> null).join();
  }

  /** Builds and starts a {@link Host}. */
  public static final class Builder {
    private final Map<String, TurnEngine<?, ?>> engines = new LinkedHashMap<>();
    private final Map<String, Consumer<WorkflowExecution>> workflows = new LinkedHashMap<>();
    private final List<WorkflowType<?, ?>> workflowTypes = new ArrayList<>();
    private final List<Class<?>> workflowFunctions = new ArrayList<>();
    private final Map<String, StreamType<?>> streams = new LinkedHashMap<>();
    private List<String> servers = List.of();
    private String ca;
    private String cert;
    private String certKey;
    private Token token;
    private HostMode mode = HostMode.CLUSTER;
    private String system = Wire.DEFAULT_SYSTEM;
    private Map<String, String> labels = Map.of();
    private String version = "";
    private Integer credits;
    private int turnThreads = Math.max(8, 2 * Runtime.getRuntime().availableProcessors());
    private Duration drainTimeout;
    private boolean drainOnSignal = true;

    private Builder() {}

    /**
     * Adds an actor type.
     *
     * @param actors creates the actor object for each turn, for example {@code Counter::new}
     * @param <S> the type of the state
     * @return this builder
     * @throws IllegalArgumentException if a type with the same name was already added
     */
    public <S> Builder actor(Supplier<? extends Actor<S>> actors) {
      TurnEngine<?, S> engine = TurnEngine.of(actors);
      String name = engine.definition().name();
      if (workflows.containsKey(name) || streams.containsKey(name) || engines.put(name, engine) != null) {
        throw new IllegalArgumentException("actor type " + name + " was added to the host twice");
      }
      return this;
    }

    /**
     * Adds an actor type that is defined without protos.
     *
     * @param actor the actor type
     * @param <S> the type of the state
     * @return this builder
     * @throws IllegalArgumentException if a type with the same name was already added
     */
    public <S> Builder actor(JsonActor<S> actor) {
      return actor(() -> actor);
    }

    /** Adds a workflow, whose name must differ from those of all other workflows and actor types. */
    public Builder workflow(WorkflowDefinition<?, ?> workflow) {
      String name = workflow.type().name();
      if (engines.containsKey(name) || streams.containsKey(name) || workflows.putIfAbsent(name, workflow::execute) != null) {
        throw new IllegalArgumentException("the host already has a workflow or actor type named " + name);
      }
      workflowTypes.add(workflow.type());
      workflowFunctions.add(workflow.function().getClass());
      return this;
    }

    /** Adds a type of resumable streams, whose name must differ from those of all other types and workflows. */
    public Builder stream(StreamType<?> type) {
      if (engines.containsKey(type.name()) || workflows.containsKey(type.name()) || streams.putIfAbsent(type.name(), type) != null) {
        throw new IllegalArgumentException("the host already has a workflow, actor type or stream type named " + type.name());
      }
      return this;
    }

    /**
     * Sets the addresses of the nodes through which the host discovers the cluster. With
     * {@link HostMode#SIDECAR}, pass exactly one address. The host then serves only that node.
     *
     * @param servers {@code host:port} addresses or comma-separated lists of them, prefixed with
     *     {@code https://} for TLS. Default: the environment variable CALLBOARD_SERVER, or
     *     127.0.0.1:7070
     * @return this builder
     */
    public Builder server(String... servers) {
      this.servers = List.of(servers);
      return this;
    }

    /**
     * Sets the CA certificates to trust instead of the JVM's trust store. This enables TLS for addresses that do not
     * start with {@code http://}.
     *
     * @param file the path of a PEM file with one or more certificates. Default: the environment variable CALLBOARD_CA
     * @return this builder
     */
    public Builder ca(String file) {
      this.ca = Objects.requireNonNull(file, "ca");
      return this;
    }

    /**
     * Sets the token for authentication.
     *
     * @param token an API key or a JWT. Default: the environment variable CALLBOARD_TOKEN
     * @return this builder
     * @throws IllegalArgumentException if the token is malformed
     */
    public Builder token(String token) {
      this.token = Token.of("token", Objects.requireNonNull(token, "token"));
      return this;
    }

    /**
     * Sets a token provider for authentication, for tokens that expire.
     *
     * @param token a function that returns the current token. The function is called for each session, by one thread at
     *     a time, so it should cache the token while the token is valid
     * @return this builder
     */
    public Builder token(Callable<String> token) {
      this.token = Token.of(Objects.requireNonNull(token, "token"));
      return this;
    }

    /**
     * Sets the client certificate for mutual TLS. Requires {@link #certKey}.
     *
     * @param file the path of a PEM file with the certificate, followed by any intermediate certificates. Default: the
     *     environment variable CALLBOARD_CERT
     * @return this builder
     */
    public Builder cert(String file) {
      this.cert = Objects.requireNonNull(file, "cert");
      return this;
    }

    /**
     * Sets the private key of the client certificate.
     *
     * @param file the path of an unencrypted PEM file. Default: the environment variable CALLBOARD_CERT_KEY
     * @return this builder
     */
    public Builder certKey(String file) {
      this.certKey = Objects.requireNonNull(file, "certKey");
      return this;
    }

    /**
     * Sets which nodes the host serves.
     *
     * @param mode the mode; {@link HostMode#CLUSTER} by default
     * @return this builder
     */
    public Builder mode(HostMode mode) {
      this.mode = Objects.requireNonNull(mode, "mode");
      return this;
    }

    /**
     * Sets the system that the actor types belong to.
     *
     * @param system the system name; {@code "default"} by default
     * @return this builder
     */
    public Builder system(String system) {
      this.system = Objects.requireNonNull(system, "system");
      return this;
    }

    /**
     * Sets labels that describe the host and that the node may use for placement.
     *
     * @param labels the labels. {@code name} and {@code callboard.types} default to the environment
     *     variables CALLBOARD_HOST_NAME and CALLBOARD_HOST_TYPES
     * @return this builder
     */
    public Builder labels(Map<String, String> labels) {
      this.labels = Map.copyOf(labels);
      return this;
    }

    /**
     * Sets the version of this host's code, for rollouts.
     *
     * @param version the version. Default: the label {@code version}, or else the environment variable
     *     CALLBOARD_HOST_VERSION
     * @return this builder
     */
    public Builder version(String version) {
      this.version = Objects.requireNonNull(version, "version");
      return this;
    }

    /**
     * Sets the host's credits: the maximum number of turns that it accepts at a time. The host
     * divides this number evenly among the nodes. Each node gets at least one.
     *
     * @param credits the number of turns. Default: the environment variable CALLBOARD_HOST_CONCURRENCY, or 1,024
     * @return this builder
     */
    public Builder credits(int credits) {
      if (credits < 1) {
        throw new IllegalArgumentException("credits must be at least 1, got " + credits);
      }
      this.credits = credits;
      return this;
    }

    /**
     * Sets the number of threads for CPU-bound turns. The host adds a thread for each blocked turn,
     * up to the limit set by {@link #credits}.
     *
     * @param threads the number of threads. Default: twice the number of processors, but at least 8
     * @return this builder
     */
    public Builder turnThreads(int threads) {
      this.turnThreads = threads;
      return this;
    }

    /**
     * Sets how long the host waits for running turns when it shuts down. Turns that take longer are
     * abandoned.
     *
     * @param timeout the timeout. Default: the environment variable CALLBOARD_HOST_DRAIN_SECONDS, or 25 seconds
     * @return this builder
     */
    public Builder drainTimeout(Duration timeout) {
      this.drainTimeout = Objects.requireNonNull(timeout, "timeout");
      return this;
    }

    /**
     * Sets whether SIGTERM and SIGINT shut the host down gracefully. The host drains (finishes the
     * turns that it has accepted), and the process then exits with code 0.
     *
     * <p>If the process also has a {@link Client}, the host keeps running until the JVM's other
     * shutdown hooks have finished, but no longer than the drain timeout. This lets a web server
     * finish requests that call actors.
     *
     * @param drain true by default; if false, the program must handle signals and call
     *     {@link Host#close} itself
     * @return this builder
     */
    public Builder drainOnSignal(boolean drain) {
      this.drainOnSignal = drain;
      return this;
    }

    /**
     * Starts the host. It connects in the background and retries until it succeeds.
     *
     * @return the host
     * @throws IllegalStateException if no actor type was added, or if sidecar mode is used with several nodes
     * @throws IllegalArgumentException if a certificate or private key file is unusable, or the token would be sent
     *     over the network without TLS, or a CALLBOARD_HOST_* variable is invalid
     */
    public Host start() {
      if (engines.isEmpty() && workflows.isEmpty() && streams.isEmpty()) {
        throw new IllegalStateException("a host needs at least one actor type: call actor(...) or workflow(...)");
      }
      ConnectionSettings access = ConnectionSettings.of(new ConnectionSettings.Options(servers, ca, cert, certKey, token), System::getenv);
      List<String> addresses = access.addresses();
      if (mode == HostMode.SIDECAR && addresses.size() > 1) {
        throw new IllegalStateException("a sidecar host needs exactly one server address, got " + String.join(", ", addresses));
      }
      HostSettings settings =
          new HostSettings(
              access,
              system,
              Map.copyOf(engines),
              Map.copyOf(workflows),
              Thread.currentThread().getContextClassLoader(),
              Registration.of(system, engines.values(), workflowTypes, streams.values()),
              BuildLabel.addTo(HostEnvironment.labels(labels, version), workflowFunctions),
              UUID.randomUUID().toString(),
              Objects.requireNonNullElseGet(credits, HostEnvironment::credits),
              new StrictLimit(),
              Objects.requireNonNullElseGet(drainTimeout, HostEnvironment::drainTimeout));
      HostRunner runner =
          new HostRunner(
              addresses,
              mode == HostMode.CLUSTER,
              settings,
              new TurnExecutor(turnThreads, settings.credits()));
      if (drainOnSignal) {
        Signals.drainOnSignal(runner);
      }
      runner.start();
      return new Host(runner);
    }
  }
}
