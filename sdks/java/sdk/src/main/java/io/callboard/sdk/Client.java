package io.callboard.sdk;

import io.callboard.control.v1.InsightServiceMethods;
import io.callboard.gateway.v1.GatewayServiceMethods;
import io.callboard.gateway.v1.GetStateRequest;
import io.callboard.gateway.v1.GetStateResponse;
import io.callboard.gateway.v1.InvokeMode;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.PublishRequest;
import io.callboard.gateway.v1.PublishResponse;
import io.callboard.gateway.v1.SpawnRequest;
import io.callboard.gateway.v1.SpawnResult;
import io.callboard.gateway.v1.SubscribeRequest;
import io.callboard.sdk.internal.CallFuture;
import io.callboard.sdk.internal.ClientCore;
import io.callboard.sdk.internal.ConnectionSettings;
import io.callboard.sdk.internal.Environment;
import io.callboard.sdk.internal.InsightClient;
import io.callboard.sdk.internal.Replies;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.ResultLimits;
import io.callboard.sdk.internal.Signals;
import io.callboard.sdk.internal.Telemetry;
import io.callboard.sdk.internal.Token;
import io.callboard.sdk.internal.TypedStream;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/**
 * Calls actors from application code. A client is thread-safe, and one is enough for a whole program. It connects on
 * the first call and reconnects when the connection is lost.
 *
 * <p>Each call has a request id that its retries reuse, so the action is applied at most once. The client retries a
 * call with backoff when that is safe, until the call's timeout expires.
 */
public final class Client implements Caller, AutoCloseable {
  private final ClientCore core;
  private final String system;
  private final Duration timeout;
  private final Schedules schedules;
  private final ActorTools actors;
  private final DeadLetters deadLetters;
  private final InsightClient insights;
  private final QueryClient queries;

  private Client(Builder from) {
    boolean routing = Environment.routing(from.routing, System::getenv);
    this.core = new ClientCore(from.access(), from.transport == Transport.STREAM, routing);
    this.system = from.system;
    this.timeout = from.timeout;
    this.schedules = new Schedules(this::ask, system);
    this.actors = new ActorTools(this::ask, system);
    this.deadLetters = new DeadLetters(this::ask, system);
    this.queries = new QueryClient(core, system, timeout);
    this.insights = new InsightClient(this::ask, system);
  }

  private <Q, P> P ask(MethodDescriptor<Q, P> method, Q request) {
    return ClientCore.await(core.query(method, request, timeout.toMillis()), method.getBareMethodName());
  }

  /**
   * Returns a builder for a client.
   *
   * @return a builder
   */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Creates a client with default settings. It connects to CALLBOARD_SERVER, or to 127.0.0.1:7070 if that is not set.
   *
   * @return the client
   */
  public static Client connect() {
    return builder().build();
  }

  @Override
  public <I, O> CompletableFuture<O> callAsync(
      ActorId target, Action<I, O> action, I argument, CallOptions options) {
    options.checkNotDelayed();
    CompletableFuture<InvokeResponse> reply =
        invoke(target, action, argument, options, InvokeMode.INVOKE_MODE_SYNC);
    return new CallFuture<>(reply, response -> reply(target, action, options, response));
  }

  @Override
  public <I, O> O call(ActorId target, Action<I, O> action, I argument, CallOptions options) {
    options.checkNotDelayed();
    InvokeResponse response =
        ClientCore.await(
            invoke(target, action, argument, options, InvokeMode.INVOKE_MODE_SYNC),
            target + " " + action.name());
    return reply(target, action, options, response);
  }

  private static <O> O reply(ActorId target, Action<?, O> action, CallOptions options, InvokeResponse response) {
    Replies.notifyListener(options, response.getMetadataMap());
    return Replies.decode(target, action, response.getPayload());
  }

  @Override
  public <I, O> ActionStream<O> stream(ActorId target, Action<I, O> action, I argument, CallOptions options) {
    options.checkNotDelayed();
    InvokeRequest request = Requests.invoke(system, target, action, argument, options, InvokeMode.INVOKE_MODE_SYNC);
    TypedStream.Source items = core.stream(request, target + " " + action.name(), timeoutMs(options), options.retry());
    return new TypedStream<>(items, target, action, options);
  }

  /** Returns the handle for a run of a workflow. The run need not exist yet. */
  public <I, O> WorkflowRun<I, O> workflow(WorkflowType<I, O> type, String id) {
    return new WorkflowRun<>(this, type, id, CallOptions.DEFAULT);
  }

  /** Returns the handle for a resumable stream. The stream need not exist yet. */
  public <V> ResumableStream<V> resumableStream(StreamType<V> type, String key) {
    return new ResumableStream<>(this, type, key, CallOptions.DEFAULT);
  }

  @Override
  public <I, O> O callQuery(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return queries.call(target, query, argument, options);
  }

  @Override
  public <I, O> CompletableFuture<O> callQueryAsync(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return queries.callAsync(target, query, argument, options);
  }

  @Override
  public <I, O> ActionStream<O> streamQuery(ActorId target, Action<I, O> query, Supplier<I> argument, CallOptions options) {
    return queries.stream(target, query, argument, options);
  }

  /**
   * Sends a one-way call asynchronously.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param options the call options, which may include a delay; the timeout applies only until the call is accepted
   * @param <I> the type of the argument
   * @return a future that completes when the node has accepted the call
   */
  public <I> CompletableFuture<Accepted> tellAsync(
      ActorId target, Action<I, ?> action, I argument, CallOptions options) {
    CallOptions withId = Requests.withRequestId(options);
    CompletableFuture<InvokeResponse> reply =
        invoke(target, action, argument, withId, InvokeMode.INVOKE_MODE_ASYNC);
    return new CallFuture<>(reply, response -> Requests.accepted(withId, response));
  }

  /**
   * Sends a one-way call. Waits until the node has accepted the call, but not until it has run.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param options the call options, which may include a delay; the timeout applies only until the call is accepted
   * @param <I> the type of the argument
   * @return the node's confirmation
   * @throws CallException if the call was not accepted
   */
  public <I> Accepted tell(ActorId target, Action<I, ?> action, I argument, CallOptions options) {
    CallOptions withId = Requests.withRequestId(options);
    return Requests.accepted(
        withId,
        ClientCore.await(
            invoke(target, action, argument, withId, InvokeMode.INVOKE_MODE_ASYNC),
            target + " " + action.name()));
  }

  /**
   * Sends a one-way call with default options and waits until the node has accepted it.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param <I> the type of the argument
   * @return the node's confirmation
   * @throws CallException if the call was not accepted
   */
  public <I> Accepted tell(ActorId target, Action<I, ?> action, I argument) {
    return tell(target, action, argument, CallOptions.DEFAULT);
  }

  /**
   * Publishes a message to a channel asynchronously.
   *
   * @param channel the channel
   * @param message the message
   * @param options the call options; retries with the same idempotency key publish the message only
   *     once
   * @param <T> the type of the message
   * @return a future that completes once the message is certain to reach every actor that
   *     subscribes with {@link Deliver#EVERY}
   */
  public <T> CompletableFuture<Published> publishAsync(Channel<T> channel, T message, CallOptions options) {
    return new CallFuture<>(publication(channel, message, options), Client::published);
  }

  /**
   * Publishes a message to a channel. Waits until the message is certain to reach every actor that
   * subscribes with {@link Deliver#EVERY}.
   *
   * @param channel the channel
   * @param message the message
   * @param options the call options; retries with the same idempotency key publish the message only
   *     once
   * @param <T> the type of the message
   * @return the request id and the number of subscribed actor types
   * @throws CallException if publishing failed
   */
  public <T> Published publish(Channel<T> channel, T message, CallOptions options) {
    return published(ClientCore.await(publication(channel, message, options), "publish"));
  }

  /**
   * Publishes a message to a channel with default options.
   *
   * @param channel the channel
   * @param message the message
   * @param <T> the type of the message
   * @return the request id and the number of subscribed actor types
   * @throws CallException if publishing failed
   */
  public <T> Published publish(Channel<T> channel, T message) {
    return publish(channel, message, CallOptions.DEFAULT);
  }

  private <T> CompletableFuture<PublishResponse> publication(Channel<T> channel, T message, CallOptions options) {
    options.checkNotDelayed();
    long createdAtMs = Requests.createdAtMs(options);
    Payload payload = InvalidValueException.encode(channel.codec(), message, "message");
    CallException tooLarge =
        ResultLimits.ofArgument(payload, ResultLimits.PAYLOAD_BYTES_MAX, "the channel " + channel.name());
    if (tooLarge != null) {
      return CompletableFuture.failedFuture(tooLarge);
    }
    PublishRequest request =
        PublishRequest.newBuilder()
            .setSystem(system)
            .setChannel(channel.name())
            .setPayload(payload)
            .setRequestId(options.idempotencyKey().orElseGet(() -> RequestIds.next(createdAtMs)))
            .setCreatedAtMs(createdAtMs)
            .putAllMetadata(Telemetry.withCurrent(options.metadata()))
            .build();
    return core.publish(request, timeoutMs(options), options.retry());
  }

  private static Published published(PublishResponse response) {
    return new Published(response.getRequestId(), response.getTypes());
  }

  /**
   * Subscribes to channels, starting with the next message that is published.
   *
   * @param channels 1 to 64 channel names
   * @return the subscription, which is opened in the background
   */
  public Subscription subscribe(String... channels) {
    return subscribeFrom("", channels);
  }

  /**
   * Subscribes to channels, resuming where an earlier subscription to them ended.
   *
   * @param resumeToken the {@link Subscription#resumeToken} of the earlier subscription
   * @param channels 1 to 64 channel names
   * @return the subscription, which is opened in the background
   */
  public Subscription subscribeFrom(String resumeToken, String... channels) {
    SubscribeRequest request =
        SubscribeRequest.newBuilder()
            .setSystem(system)
            .addAllChannels(List.of(channels))
            .setResumeToken(resumeToken)
            .setAsJsonText(true)
            .build();
    return new Subscription(core.subscribe(request), resumeToken);
  }

  /**
   * Returns the API for managing schedules.
   *
   * @return the schedules of the client's system
   */
  public Schedules schedules() {
    return schedules;
  }

  /**
   * Returns the API for listing, inspecting, checkpointing, deleting and restoring actors.
   *
   * @return the actor management API
   */
  public ActorTools actors() {
    return actors;
  }

  /**
   * Returns the API for managing dead letters, which are calls that could not be delivered.
   *
   * @return the dead letters of the client's system
   */
  public DeadLetters deadLetters() {
    return deadLetters;
  }

  /**
   * Returns the most recent failed turns, with stack traces. Nodes keep only a few failures in
   * memory for each combination of action and error reason.
   *
   * @param type the actor type; empty for all types
   * @param key the actor key; empty for all actors
   * @param limit the maximum number of turns, up to 200
   * @return the failed turns
   */
  public Failures failures(String type, String key, int limit) {
    return insights.failures(type, key, limit);
  }

  /**
   * Returns the 20 most recent failed turns.
   *
   * @param type the actor type; empty for all types
   * @return the failed turns
   */
  public Failures failures(String type) {
    return failures(type, "", 0);
  }

  /**
   * Returns cluster-wide statistics: counts of actors, turns and failures, and turn latencies.
   *
   * @param type the actor type; empty for all types
   * @return the statistics
   */
  public Activity activity(String type) {
    return insights.activity(type);
  }

  /**
   * Lists the host sessions of all nodes.
   *
   * @return the sessions
   */
  public Hosts hosts() {
    return insights.hosts();
  }

  /**
   * Starts a live trace, which reports turns as they complete until one of its limits is reached. Returns once the
   * trace has started.
   *
   * @param query the filter and limits of the trace
   * @return the trace, which the caller must close
   */
  public Trace trace(TraceQuery query) {
    return new Trace(core.follow(InsightServiceMethods.TRACE_TURNS, query.request(system), timeout.toMillis()));
  }

  /**
   * Reads the committed state of an actor. Needs no host and does not activate the actor.
   *
   * @param target the actor
   * @param codec the codec for the state, for example {@code CounterDef.DEFINITION.state()}
   * @param <S> the type of the state
   * @return the state, or empty if the actor has never committed a turn
   * @throws CallException if the state cannot be read
   */
  public <S> Optional<StoredState<S>> getState(ActorId target, Codec<S> codec) {
    GetStateRequest request = GetStateRequest.newBuilder().setActor(Wire.actorId(target, system)).build();
    GetStateResponse response =
        ClientCore.await(core.query(GatewayServiceMethods.GET_STATE, request, timeout.toMillis()), "state of " + target);
    if (!response.getExists()) {
      return Optional.empty();
    }
    boolean none = response.getState().getContentType().isEmpty();
    S state = none ? null : codec.decode(response.getState());
    return Optional.of(new StoredState<>(state, response.getRevision(), response.getTagsMap()));
  }

  /**
   * Activates actors without calling an action.
   *
   * @param targets the actors, at most 1,000
   * @throws CallException if an actor could not be activated; the others may have been activated
   */
  public void spawn(Collection<ActorId> targets) {
    SpawnRequest.Builder request = SpawnRequest.newBuilder();
    targets.forEach(target -> request.addActors(Wire.actorId(target, system)));
    var response =
        ClientCore.await(core.query(GatewayServiceMethods.SPAWN, request.build(), timeout.toMillis()), "spawn");
    for (SpawnResult result : response.getResultsList()) {
      if (result.hasError()) {
        throw Wire.exception(result.getError());
      }
    }
  }

  private <I> CompletableFuture<InvokeResponse> invoke(
      ActorId target, Action<I, ?> action, I argument, CallOptions options, InvokeMode mode) {
    try {
      InvokeRequest request = Requests.invoke(system, target, action, argument, options, mode);
      return core.invoke(request, target + " " + action.name(), timeoutMs(options), options.retry());
    } catch (CallException tooLarge) {
      return CompletableFuture.failedFuture(tooLarge);
    }
  }

  private long timeoutMs(CallOptions options) {
    return Math.max(1, options.timeout().orElse(timeout).toMillis());
  }

  /** Closes the connection. Calls in flight fail with an unknown outcome. */
  @Override
  public void close() {
    core.close();
  }

  /** Builds a {@link Client}. */
  public static final class Builder {
    private List<String> servers = List.of();
    private String ca;
    private String cert;
    private String certKey;
    private Token token;
    private String system = Wire.DEFAULT_SYSTEM;
    private Transport transport = Transport.STREAM;
    private Boolean routing;
    private Duration timeout = Duration.ofSeconds(30);

    private Builder() {}

    /**
     * Sets the addresses of the nodes. The client uses one of them, and fails over to the next if that node becomes
     * unavailable. With {@link #routing}, it also connects to the nodes that own the actors.
     *
     * @param servers {@code host:port} addresses or comma-separated lists of them, prefixed with {@code https://} for
     *     TLS. Default: the environment variable CALLBOARD_SERVER, or 127.0.0.1:7070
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
     * @param token a function that returns the current token. The function is called for each stream and each request,
     *     by one thread at a time, so it should cache the token while the token is valid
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
     * Sets the system that is used when an {@link ActorId} does not specify one.
     *
     * @param system the system name; {@code "default"} by default
     * @return this builder
     */
    public Builder system(String system) {
      this.system = Objects.requireNonNull(system, "system");
      return this;
    }

    /**
     * Sets how calls are sent.
     *
     * @param transport the transport; {@link Transport#STREAM} by default
     * @return this builder
     */
    public Builder transport(Transport transport) {
      this.transport = Objects.requireNonNull(transport, "transport");
      return this;
    }

    /**
     * Sets whether calls go directly to the nodes that own the actors. Applies only to {@link Transport#STREAM}.
     *
     * @param routing false to connect only to the configured addresses. Default: the environment variable
     *     CALLBOARD_ROUTING, or true
     * @return this builder
     */
    public Builder routing(boolean routing) {
      this.routing = routing;
      return this;
    }

    /**
     * Sets the timeout of calls whose options do not specify one.
     *
     * @param timeout the timeout; 30 seconds by default
     * @return this builder
     */
    public Builder timeout(Duration timeout) {
      this.timeout = Objects.requireNonNull(timeout, "timeout");
      return this;
    }

    /**
     * Builds the client. It connects on the first call.
     *
     * @return the client
     * @throws IllegalArgumentException if a certificate or private key file is unusable, CALLBOARD_ROUTING is invalid,
     *     or the token would be sent over the network without TLS
     */
    public Client build() {
      return new Client(this);
    }

    /**
     * Builds a client for plain gRPC calls with these settings.
     *
     * @return the client, which the caller must close
     */
    public ServiceClient buildServiceClient() {
      return new ServiceClient(access(), system, timeout);
    }

    private ConnectionSettings access() {
      Signals.clientCreated();
      return ConnectionSettings.of(new ConnectionSettings.Options(servers, ca, cert, certKey, token), System::getenv);
    }
  }
}
