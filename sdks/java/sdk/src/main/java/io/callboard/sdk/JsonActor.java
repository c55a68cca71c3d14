package io.callboard.sdk;

import java.time.Duration;
import java.util.function.Supplier;

/**
 * An actor type that is defined without protos. Actions are lambdas, and the state, arguments and replies are encoded
 * as JSON.
 *
 * @param <S> the type of the state
 */
public final class JsonActor<S> implements Actor<S> {
  private final ActorDefinition<JsonActor<S>, S> definition;
  private final ActorSettings settings;

  private JsonActor(ActorDefinition<JsonActor<S>, S> definition, ActorSettings settings) {
    this.definition = definition;
    this.settings = settings;
  }

  /**
   * Returns a builder for an actor type.
   *
   * @param name the name of the actor type, unique within its system
   * @param state the class of the state, preferably a record; a protobuf message class is stored as protobuf
   * @param <S> the type of the state
   * @return a builder
   */
  public static <S> Builder<S> define(String name, Class<S> state) {
    return new Builder<>(ActorDefinition.builder(name, Codecs.of(state)));
  }

  /**
   * Returns a builder for an actor type with a custom state codec, such as {@code Codecs.json(mapper, State.class)}.
   *
   * @param name the name of the actor type, unique within its system
   * @param state the codec for the state
   * @param <S> the type of the state
   * @return a builder
   */
  public static <S> Builder<S> define(String name, Codec<S> state) {
    return new Builder<>(ActorDefinition.builder(name, state));
  }

  @Override
  public ActorDefinition<JsonActor<S>, S> definition() {
    return definition;
  }

  @Override
  public ActorSettings settings() {
    return settings;
  }

  /**
   * The implementation of an action that may change the state.
   *
   * @param <S> the type of the state
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   */
  @FunctionalInterface
  public interface Handler<S, I, O> {
    /**
     * Runs the action.
     *
     * @param context the context of the turn
     * @param argument the argument; null if there is none
     * @return the reply
     * @throws Exception if the action fails
     */
    Reply<O> handle(Context<S> context, I argument) throws Exception;
  }

  /**
   * The implementation of a read-only action.
   *
   * @param <S> the type of the state
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   */
  @FunctionalInterface
  public interface ReadHandler<S, I, O> {
    /**
     * Runs the action.
     *
     * @param context the context of the turn
     * @param argument the argument; null if there is none
     * @return the reply
     * @throws Exception if the action fails
     */
    Reply<O> handle(ReadContext<S> context, I argument) throws Exception;
  }

  /**
   * Initialization code that runs each time an actor is activated, before any action.
   *
   * @param <S> the type of the state
   */
  @FunctionalInterface
  public interface Init<S> {
    /**
     * Initializes the actor. State changes are committed as in any other turn.
     *
     * @param context the context of the turn
     * @throws Exception if initialization fails
     */
    void init(Context<S> context) throws Exception;
  }

  /**
   * Builds a {@link JsonActor}.
   *
   * @param <S> the type of the state
   */
  public static final class Builder<S> {
    private final ActorDefinition.Builder<JsonActor<S>, S> definition;
    private ActorSettings settings = ActorSettings.NONE;

    private Builder(ActorDefinition.Builder<JsonActor<S>, S> definition) {
      this.definition = definition;
    }

    /**
     * Sets the initial state, which is used when an actor has no stored state. Default: null.
     *
     * @param initial a supplier that creates the state
     * @return this builder
     */
    public Builder<S> initial(Supplier<S> initial) {
      definition.initial(actor -> initial.get());
      return this;
    }

    /**
     * Gives the fields that a stored state lacks their values from the initial state, so that stored actors behave like
     * new ones. Without this setting, such a field is null, 0 or false.
     *
     * @return this builder
     * @throws IllegalStateException if the state is not JSON
     */
    public Builder<S> fillMissing() {
      definition.fillMissing();
      return this;
    }

    /**
     * Sets initialization code that runs each time an actor is activated, before any action.
     *
     * @param init the initialization code
     * @return this builder
     */
    public Builder<S> init(Init<S> init) {
      definition.action(
          Action.json("init", Void.class, Void.class),
          (actor, context, none) -> {
            init.init(context);
            return Reply.of(null);
          });
      return this;
    }

    /**
     * Adds an action that may change the state.
     *
     * @param action the action
     * @param handler the implementation of the action
     * @param <I> the type of the argument
     * @param <O> the type of the reply
     * @return this builder
     */
    public <I, O> Builder<S> action(Action<I, O> action, Handler<S, I, O> handler) {
      definition.action(action, (actor, context, argument) -> handler.handle(context, argument));
      return this;
    }

    /**
     * Adds a read-only action.
     *
     * @param action the action
     * @param handler the implementation of the action
     * @param <I> the type of the argument
     * @param <O> the type of the reply
     * @return this builder
     */
    public <I, O> Builder<S> readOnly(Action<I, O> action, ReadHandler<S, I, O> handler) {
      definition.readOnly(action, (actor, context, argument) -> handler.handle(context, argument));
      return this;
    }

    /**
     * Makes an action internal; see {@link ActorSettings#withInternal}.
     *
     * @param action an action of this type
     * @return this builder
     */
    public Builder<S> internal(Action<?, ?> action) {
      settings = settings.withInternal(action);
      return this;
    }

    /**
     * Adds a streaming action that may change the state.
     *
     * @param action the action
     * @param handler the implementation of the action
     * @param <I> the type of the argument
     * @param <O> the type of the messages
     * @return this builder
     */
    public <I, O> Builder<S> streaming(Action<I, O> action, StreamingHandler<Context<S>, I, O> handler) {
      definition.streaming(action, (actor, context, argument, emitter) -> handler.handle(context, argument, emitter));
      return this;
    }

    /**
     * Adds a read-only streaming action.
     *
     * @param action the action
     * @param handler the implementation of the action
     * @param <I> the type of the argument
     * @param <O> the type of the messages
     * @return this builder
     */
    public <I, O> Builder<S> readOnlyStreaming(Action<I, O> action, StreamingHandler<ReadContext<S>, I, O> handler) {
      definition.readOnlyStreaming(action, (actor, context, argument, emitter) -> handler.handle(context, argument, emitter));
      return this;
    }

    /**
     * Sets the kind of the actor type.
     *
     * @param kind the kind; {@link Kind#KEYED} by default
     * @return this builder
     */
    public Builder<S> kind(Kind kind) {
      definition.kind(kind);
      return this;
    }

    /**
     * Sets how the state is persisted.
     *
     * @param durability the durability; {@link Durability#DURABLE} by default
     * @return this builder
     */
    public Builder<S> durability(Durability durability) {
      definition.durability(durability);
      return this;
    }

    /**
     * Sets how long an actor may be idle before it is deactivated.
     *
     * @param idleTimeout the timeout, or zero for the server's default
     * @return this builder
     */
    public Builder<S> idleTimeout(Duration idleTimeout) {
      definition.idleTimeout(idleTimeout);
      return this;
    }

    /**
     * Sets how long one turn may take.
     *
     * @param turnTimeout the timeout, or zero for the server's default
     * @return this builder
     */
    public Builder<S> turnTimeout(Duration turnTimeout) {
      definition.turnTimeout(turnTimeout);
      return this;
    }

    /**
     * Adds a timer that runs an action at a fixed interval while the actor is in memory.
     *
     * @param action the action, which receives no argument
     * @param interval the interval, at least 10 ms
     * @return this builder
     */
    public Builder<S> timer(Action<?, ?> action, Duration interval) {
      settings = settings.withTimer(action, interval);
      return this;
    }

    /**
     * Subscribes the actors to a channel.
     *
     * @param channel the channel
     * @param action the action that receives the messages
     * @param deliver which actors of the type receive the messages
     * @param <T> the type of the messages
     * @return this builder
     */
    public <T> Builder<S> channel(Channel<T> channel, Action<T, ?> action, Deliver deliver) {
      settings = settings.withChannel(channel, action, deliver);
      return this;
    }

    /**
     * Subscribes the actors to a channel with {@link Deliver#DEFAULT}.
     *
     * @param channel the channel
     * @param action the action that receives the messages
     * @param <T> the type of the messages
     * @return this builder
     */
    public <T> Builder<S> channel(Channel<T> channel, Action<T, ?> action) {
      settings = settings.withChannel(channel, action);
      return this;
    }

    /**
     * Subscribes the actors to a channel. The action named {@code receive} receives the messages.
     *
     * @param channel the channel
     * @return this builder
     */
    public Builder<S> channel(Channel<?> channel) {
      settings = settings.withChannel(channel);
      return this;
    }

    /**
     * Makes the type pooled; see {@link ActorSettings#withPool}.
     *
     * @param min the number of instances that always stay in memory
     * @param max the maximum number of concurrent instances in the cluster; 0 for the server's default
     * @return this builder
     */
    public Builder<S> pooled(int min, int max) {
      settings = settings.withPool(min, max);
      return this;
    }

    /**
     * Keeps a history of committed revisions, which can be read and restored.
     *
     * @param revisions the number of revisions to keep; 0 to limit by age only
     * @param age how long to keep revisions; zero to limit by number only
     * @return this builder
     */
    public Builder<S> history(int revisions, Duration age) {
      settings = settings.withHistory(revisions, age);
      return this;
    }

    /**
     * Sets how one-way calls (tells, delayed calls and scheduled calls) of an action are retried after a failure.
     *
     * @param action the action
     * @param retry the retry policy; {@link RetryPolicy#DEFAULT} by default
     * @return this builder
     */
    public Builder<S> retry(Action<?, ?> action, RetryPolicy retry) {
      settings = settings.withRetry(action, retry);
      return this;
    }

    /**
     * Sets how long one turn of an action may take. This overrides the type's turn timeout.
     *
     * @param action the action
     * @param timeout the timeout, at least 1 ms
     * @return this builder
     */
    public Builder<S> turnTimeout(Action<?, ?> action, Duration timeout) {
      settings = settings.withTurnTimeout(action, timeout);
      return this;
    }

    /**
     * Sets how long the outcomes of calls are retained; see {@link ActorSettings#withOutcomes}.
     *
     * @param outcomes how long to retain outcomes, from 10 minutes (the default) to 7 days
     * @return this builder
     */
    public Builder<S> outcomes(Duration outcomes) {
      settings = settings.withOutcomes(outcomes);
      return this;
    }

    /**
     * Sets the schema version of a JSON state, and the migration from earlier versions.
     *
     * @param number the version, which must be higher than all earlier ones; unversioned state has version 0
     * @param migration converts an older state before any action sees it
     * @return this builder
     */
    public Builder<S> version(int number, Migration.OfJson migration) {
      settings = settings.withVersion(number, Migration.json(migration));
      return this;
    }

    /**
     * Sets the schema version of the state, and the migration from earlier versions. Use this
     * method if the state used to be JSON and is now a protobuf message.
     *
     * @param number the version, which must be higher than all earlier ones; unversioned state has
     *     version 0
     * @param migration converts a JSON state before any action sees it
     * @return this builder
     */
    public Builder<S> messageVersion(int number, Migration.ToMessage migration) {
      settings = settings.withVersion(number, Migration.toMessage(migration));
      return this;
    }

    /**
     * Sets the schema version of a protobuf state, and the migration from earlier versions. Use
     * this method if a field's type or number has changed.
     *
     * @param number the version, which must be higher than all earlier ones; unversioned state has
     *     version 0
     * @param migration converts the stored bytes of an older state
     * @return this builder
     */
    public Builder<S> bytesVersion(int number, Migration.FromBytes migration) {
      settings = settings.withVersion(number, Migration.fromBytes(migration));
      return this;
    }

    /**
     * Adds an index, which the node builds in the background.
     *
     * @param name the index's name
     * @param fields the fields as they are named in the stored state, such as {@code "status, endsAt timestamp desc"}
     * @return this builder
     */
    public Builder<S> index(String name, String fields) {
      settings = settings.withIndex(name, fields);
      return this;
    }

    /**
     * Declares a query. The registration fails if the query is invalid, or if no index supports it.
     *
     * @param query the query
     * @param sql its text, such as {@code "SELECT * WHERE status = :status"}
     * @return this builder
     */
    public Builder<S> query(Query<?, ?> query, String sql) {
      settings = settings.withQuery(query, sql);
      return this;
    }

    /**
     * Adds a source, which makes the type a projection.
     *
     * @param source the type whose changes this type receives
     * @return this builder
     */
    public Builder<S> source(Source source) {
      settings = settings.withSource(source);
      return this;
    }

    /**
     * Sets the retention and visibility of the log. A durable type can append entries without this setting.
     *
     * @param log the settings
     * @return this builder
     */
    public Builder<S> log(LogSettings log) {
      settings = settings.withLog(log);
      return this;
    }

    /** Makes an action a tool of the node's MCP endpoint. */
    public Builder<S> tool(Action<?, ?> action, Tool tool) {
      settings = settings.withTool(action, tool);
      return this;
    }

    /** Makes a declared query a tool of the node's MCP endpoint. */
    public Builder<S> tool(Query<?, ?> query, Tool tool) {
      settings = settings.withTool(query, tool);
      return this;
    }

    /** Makes the node store a record of each turn of a durable type. */
    public Builder<S> callHistory(CallHistory calls) {
      settings = settings.withCallHistory(calls);
      return this;
    }

    /**
     * Builds the actor type.
     *
     * @return the actor type, ready for a host or a test kit
     * @throws IllegalStateException if two actions have the same name, or a setting refers to an action that does not
     *     exist
     */
    public JsonActor<S> build() {
      ActorDefinition<JsonActor<S>, S> built = definition.build();
      settings.check(built);
      return new JsonActor<>(built, settings);
    }
  }
}
