package io.callboard.sdk.testkit;

import com.fasterxml.jackson.databind.JsonNode;
import com.google.protobuf.ByteString;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActionStream;
import io.callboard.sdk.Actor;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.Caller;
import io.callboard.sdk.Channel;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.LogPage;
import io.callboard.sdk.LogRange;
import io.callboard.sdk.Query;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.Replies;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TypedStream;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.sdk.internal.json.MediaType;
import io.callboard.type.v1.Payload;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Runs an actor in a unit test with the semantics of a node. A turn that throws is discarded, a repeated request id
 * returns the stored outcome, the state is encoded and decoded between turns, and {@code init} runs on each activation.
 * Side effects are recorded, and delivered by {@link #deliver} and {@link Clock#advance}.
 *
 * <p>The kit is a {@link Caller}, so generated clients can call the actor through it:
 * {@code CounterClient.of(kit).ref("u1").add(...)}. The kit is not thread-safe.
 *
 * @param <S> the type of the actor's state
 */
public final class TestKit<S> implements Caller {
  private final TestEnvironment environment;
  private final SimulatedActor<S> actor;

  TestKit(TestEnvironment environment, SimulatedActor<S> actor) {
    this.environment = environment;
    this.actor = actor;
  }

  private static <S> TestKit<S> in(TestEnvironment environment, TurnEngine<?, S> engine, String key) {
    NodeLimits.checkType(engine);
    ActorId self = new ActorId(Wire.DEFAULT_SYSTEM, engine.definition().name(), key);
    return new TestKit<>(environment, environment.put(new SimulatedActor<>(environment, engine, self)));
  }

  /**
   * Creates a kit for a new actor.
   *
   * @param actors creates the actor object, for example {@code Counter::new}
   * @param key the actor's key
   * @param <S> the type of the state
   * @return the kit
   */
  public static <S> TestKit<S> of(Supplier<? extends Actor<S>> actors, String key) {
    return in(new TestEnvironment(), TurnEngine.of(actors), key);
  }

  /**
   * Creates a kit for a new actor of a type that is defined without protos.
   *
   * @param actor the actor type
   * @param key the actor's key
   * @param <S> the type of the state
   * @return the kit
   */
  public static <S> TestKit<S> of(JsonActor<S> actor, String key) {
    return of(() -> actor, key);
  }

  /**
   * Adds another actor type to the test. Its actors run their real code, share the kit's clock, and receive calls,
   * tells and channel messages.
   *
   * @param actors creates the actor object
   * @param key the key of the actor that the returned kit refers to
   * @param <T> the type of the added actor's state
   * @return a kit for that actor
   */
  @SuppressWarnings("unchecked") // The environment has one actor per id, created with this type's engine.
  public <T> TestKit<T> add(Supplier<? extends Actor<T>> actors, String key) {
    TurnEngine<?, T> other = TurnEngine.of(actors);
    environment.add(other);
    SimulatedActor<T> found = (SimulatedActor<T>) environment.actor(new ActorId(Wire.DEFAULT_SYSTEM, other.definition().name(), key));
    return new TestKit<>(environment, found);
  }

  /**
   * Adds an actor type that is defined without protos; see {@link #add(Supplier, String)}.
   *
   * @param actor the actor type
   * @param key the key of the actor that the returned kit refers to
   * @param <T> the type of the added actor's state
   * @return a kit for that actor
   */
  public <T> TestKit<T> add(JsonActor<T> actor, String key) {
    return add(() -> actor, key);
  }

  // === calling ===

  /**
   * Calls an action with default options.
   *
   * @param action the action
   * @param argument the argument of the action
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the reply
   * @throws CallException if the action fails
   */
  public <I, O> O call(Action<I, O> action, I argument) {
    return call(action, argument, TestCall.plain());
  }

  /**
   * Calls an action.
   *
   * @param action the action
   * @param argument the argument of the action
   * @param how the call options, such as the request id, caller and injected failure
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the reply
   * @throws CallException if the action fails. If the action threw an unexpected exception, {@code getCause()} returns
   *     that exception
   */
  public <I, O> O call(Action<I, O> action, I argument, TestCall how) {
    return Replies.decode(actor.self(), action, answer(action, argument, how, Recipient.NONE, CallOptions.DEFAULT));
  }

  /**
   * Calls a streaming action. The action runs only while the test is waiting for its next message.
   *
   * @param action the action
   * @param argument the argument of the action
   * @param how the call options, such as the request id, caller and injected failure
   * @param <I> the type of the argument
   * @param <O> the type of the messages
   * @return the stream of messages, which must be closed before the next call
   */
  public <I, O> ActionStream<O> stream(Action<I, O> action, I argument, TestCall how) {
    return read(action, argument, how, CallOptions.DEFAULT);
  }

  @Override
  public <I, O> ActionStream<O> stream(ActorId target, Action<I, O> action, I argument, CallOptions options) {
    return read(action, argument, toTestCall(target, options), options);
  }

  private <I, O> ActionStream<O> read(Action<I, O> action, I argument, TestCall how, CallOptions options) {
    return new TypedStream<>(new KitStream(reader -> answer(action, argument, how, reader, options)), actor.self(), action, options);
  }

  private <I> Payload answer(Action<I, ?> action, I argument, TestCall how, Recipient recipient, CallOptions options) {
    if (how.caller() == null) {
      NodeLimits.checkPublic(actor.engine(), action.name());
    }
    if (recipient.windowBytes() == 0) {
      actor.rejectIfStreaming(action.name());
    }
    Payload argumentBytes = InvalidValueException.encode(action.input(), argument, "argument");
    String requestId = how.requestId() == null ? RequestIds.next(environment.clock.millis()) : how.requestId();
    NodeLimits.checkCall(actor.self(), argumentBytes, how.metadata(), requestId);
    Payload reply = actor.answer(action.name(), argumentBytes, requestId, how, true, recipient, options.timeout().orElse(TurnRunner.DEFAULT));
    environment.stubs.throwMissing();
    return reply;
  }

  @Override
  public <I, O> O call(ActorId target, Action<I, O> action, I argument, CallOptions options) {
    Payload reply =
        answer(action, argument, toTestCall(target, options),
            entries -> Replies.notifyListener(options, entries), options);
    return Replies.decode(actor.self(), action, reply);
  }

  private TestCall toTestCall(ActorId target, CallOptions options) {
    if (!target.type().equals(actor.self().type()) || !target.key().equals(actor.self().key())) {
      throw new IllegalArgumentException("this kit runs " + actor.self() + ", not " + target);
    }
    TestCall how = TestCall.plain().withMetadata(options.metadata());
    return options.idempotencyKey().map(how::withRequestId).orElse(how);
  }

  @Override
  public <I, O> CompletableFuture<O> callAsync(
      ActorId target, Action<I, O> action, I argument, CallOptions options) {
    try {
      return CompletableFuture.completedFuture(call(target, action, argument, options));
    } catch (CallException e) {
      return CompletableFuture.failedFuture(e);
    }
  }

  @Override
  public <I, O> O callQuery(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    if (!query.name().equals(JsonMessages.LOG)) {
      throw new UnsupportedOperationException(
          "the test kit cannot run " + query.name() + ": queries need a real node, such as `callboard dev --ephemeral`");
    }
    return Replies.decode(target, query, environment.readLog(target, query.input().encode(argument)));
  }

  @Override
  public <I, O> CompletableFuture<O> callQueryAsync(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return CompletableFuture.completedFuture(callQuery(target, query, argument, options));
  }

  /**
   * Replays the turns that {@code callboard trace --record} recorded. Each turn runs in isolation,
   * starting from its recorded state. If a turn calls another actor, a stub or an added actor
   * handles the call. The kit's own actor is not changed.
   *
   * @param file the recording
   * @return the differences in replies, errors and states
   * @throws IllegalArgumentException if the file is not a recording, or has no turn of the kit's
   *     actor type
   */
  public Played play(Path file) {
    return new Replayer(environment, actor.engine()).play(file);
  }

  // === lifecycle ===

  /** Deactivates the actor, as an idle timeout does. The next call activates it from the committed state. */
  public void deactivate() {
    actor.deactivate();
  }

  /** Simulates a crash: deactivates the actor and activates it again from the committed state. */
  public void restart() {
    actor.restart();
  }

  // === side effects ===

  /**
   * Delivers the tells and channel messages that are due, to the actor itself, added actor types and stubs.
   * {@link Clock#advance} also does this.
   */
  public void deliver() {
    environment.deliver();
    environment.stubs.throwMissing();
  }

  /**
   * Publishes a message to a channel as a client would, and delivers it.
   *
   * @param channel the channel
   * @param message the message
   * @param <T> the type of the message
   */
  public <T> void publish(Channel<T> channel, T message) {
    Payload payload = InvalidValueException.encode(channel.codec(), message, "message");
    NodeLimits.checkMessage(channel.name(), payload, Map.of());
    environment.publish(null, channel.name(), payload, Map.of());
    deliver();
  }

  /**
   * Injects failures into calls between actors and into the delivery of one-way calls.
   *
   * @param faults a function that is called before each attempt, and returns the failure to inject
   * @return this kit
   */
  public TestKit<S> inject(Function<Effect, Fault> faults) {
    environment.faults = Objects.requireNonNull(faults, "faults");
    return this;
  }

  // === inspection ===

  /**
   * Returns the committed state, decoded from its bytes.
   *
   * @return the state, or the initial state if none is committed
   */
  public S state() {
    return actor.engine().read(actor.engine().cell(actor.state()));
  }

  /**
   * Returns whether the actor has a committed state.
   *
   * @return false for an actor that no turn has changed
   */
  public boolean hasState() {
    return !actor.state().getContentType().isEmpty();
  }

  /**
   * Sets the actor's state, as if an earlier turn had committed it.
   *
   * @param state the state
   * @return this kit
   */
  public TestKit<S> withState(S state) {
    Payload written = definition().state().encode(Objects.requireNonNull(state, "state"));
    int version = actor.engine().settings().version().number();
    return withStored(
        written.toBuilder().setContentType(MediaType.versioned(written.getContentType(), version)).build());
  }

  /**
   * Sets the actor's state to JSON that another version of the code stored.
   *
   * @param json the state as JSON text
   * @param version the schema version of that state; 0 for none
   * @return this kit
   */
  public TestKit<S> withStored(String json, int version) {
    return withStored(
        Payload.newBuilder()
            .setContentType(MediaType.versioned("application/json", version))
            .setData(ByteString.copyFromUtf8(json))
            .build());
  }

  /**
   * Sets the actor's state from its stored form.
   *
   * @param state the bytes and their content type
   * @return this kit
   */
  public TestKit<S> withStored(Payload state) {
    actor.state(state);
    return this;
  }

  /**
   * Returns the committed state in its stored form.
   *
   * @return the bytes and their content type; the content type is empty if there is no state
   */
  public Payload stored() {
    return actor.state();
  }

  /**
   * Reads one page of the actor's committed log.
   *
   * @param type the class of the entries, which may be a protobuf message
   * @param range the entries to read
   * @param <T> the type of the entries
   * @return the page
   */
  public <T> LogPage<T> readLog(Class<T> type, LogRange range) {
    return readLog(actor.self(), type, range);
  }

  /**
   * Returns the committed tags.
   *
   * @return an unmodifiable map
   */
  public Map<String, String> tags() {
    return actor.tags();
  }

  /**
   * Returns how many times the actor has been activated.
   *
   * @return 0 before the first call
   */
  public int activations() {
    return actor.activations();
  }

  /**
   * Returns whether the actor is active.
   *
   * @return false before the first call and after a deactivation
   */
  public boolean isActive() {
    return actor.isActive();
  }

  /**
   * Returns the calls that actors made and awaited since the last {@link #clearRecorded}, in order. Calls from failed
   * turns are included, because they were sent.
   *
   * @return a copy of the list
   */
  public List<Effect> calls() {
    return List.copyOf(environment.calls);
  }

  /**
   * Returns the one-way calls of committed turns since the last {@link #clearRecorded}, in order.
   *
   * @return a copy of the list
   */
  public List<Effect> effects() {
    return List.copyOf(environment.effects);
  }

  /**
   * Returns this actor's pending named timers, sorted by due time. {@link Clock#advance} fires them.
   *
   * @return a copy of the list
   */
  public List<PendingTimer> pendingTimers() {
    return actor.namedTimers.pending();
  }

  /**
   * Returns the messages that committed turns published since the last {@link #clearRecorded}, in order.
   *
   * @return a copy of the list
   */
  public List<Said> broadcasts() {
    return List.copyOf(environment.broadcasts);
  }

  /**
   * Returns the deliveries and timers whose turns failed since the last {@link #clearRecorded}, in order.
   *
   * @return a copy of the list
   */
  public List<Undelivered> undelivered() {
    return List.copyOf(environment.undelivered);
  }

  /** Clears the recorded calls, effects, broadcasts and failures. Pending deliveries are not affected. */
  public void clearRecorded() {
    environment.calls.clear();
    environment.effects.clear();
    environment.broadcasts.clear();
    environment.undelivered.clear();
  }

  /**
   * Returns the call to which this actor's latest turn piped or forwarded its reply.
   *
   * @return the call, or empty if the turn replied itself
   */
  public Optional<NextCall> next() {
    return Optional.ofNullable(actor.next());
  }

  /**
   * Returns how many turns of this actor requested a checkpoint.
   *
   * @return the number
   */
  public int checkpoints() {
    return actor.checkpoints();
  }

  /**
   * Returns the simulated clock.
   *
   * @return the kit's clock
   */
  public Clock clock() {
    return environment.clock;
  }

  /**
   * Registers a stub that handles calls to an action of another actor type.
   *
   * @param type the name of the actor type
   * @param action the action
   * @param stub handles the calls; an exception that it throws becomes the error of the call
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return this kit
   */
  public <I, O> TestKit<S> stub(String type, Action<I, O> action, Stub<I, O> stub) {
    environment.stubs.put(type, action, stub);
    return this;
  }

  /**
   * Sets the rows that actions receive from a query, regardless of its parameters. The kit cannot run queries.
   *
   * @param query the query
   * @param rows the rows of the only page, which are encoded with the default JSON codec
   * @param <R> the type of the rows
   * @return this kit
   */
  public <R> TestKit<S> stub(Query<?, R> query, List<R> rows) {
    JsonNode page = ExactJson.MAPPER.valueToTree(Map.of("rows", rows));
    return stub(query.type(), new Action<>(query.name(), JsonMessages.TREE, JsonMessages.TREE), (key, argument) -> page);
  }

  /**
   * Returns the definition of the actor under test.
   *
   * @return the definition
   */
  public ActorDefinition<?, S> definition() {
    return actor.engine().definition();
  }
}
