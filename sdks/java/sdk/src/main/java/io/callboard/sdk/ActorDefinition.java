package io.callboard.sdk;

import com.google.protobuf.Descriptors.FileDescriptor;
import io.callboard.sdk.internal.StreamingAdapter;
import io.callboard.sdk.internal.json.JsonCodec;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;

/**
 * The definition of an actor type: its name, kind, durability and actions. Generated code creates one for each actor
 * service.
 *
 * @param <A> the class of the actor objects
 * @param <S> the type of the state
 */
public final class ActorDefinition<A, S> {
  private final Builder<A, S> from;
  private final Map<String, Binding<A, S, ?, ?>> bindings;

  private ActorDefinition(Builder<A, S> from) {
    this.from = from;
    this.bindings = Collections.unmodifiableMap(new LinkedHashMap<>(from.bindings));
  }

  /**
   * Returns a builder for a definition.
   *
   * @param name the name of the actor type, unique within its system
   * @param state the codec for the state
   * @param <A> the class of the actor objects
   * @param <S> the type of the state
   * @return a builder
   */
  public static <A, S> Builder<A, S> builder(String name, Codec<S> state) {
    return new Builder<>(name, state);
  }

  /**
   * The implementation of an action that may change the state.
   *
   * @param <A> the class of the actor object
   * @param <S> the type of the state
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   */
  @FunctionalInterface
  public interface Handler<A, S, I, O> {
    /**
     * Runs the action.
     *
     * @param actor the actor object
     * @param context the context of the turn
     * @param argument the argument
     * @return the reply; null means "no value"
     * @throws Exception if the action fails
     */
    Reply<O> handle(A actor, Context<S> context, I argument) throws Exception;
  }

  /**
   * The implementation of a read-only action.
   *
   * @param <A> the class of the actor object
   * @param <S> the type of the state
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   */
  @FunctionalInterface
  public interface ReadHandler<A, S, I, O> {
    /**
     * Runs the action.
     *
     * @param actor the actor object
     * @param context the context of the turn
     * @param argument the argument
     * @return the reply; null means "no value"
     * @throws Exception if the action fails
     */
    Reply<O> handle(A actor, ReadContext<S> context, I argument) throws Exception;
  }

  /**
   * An action and its handler.
   *
   * @param action the action
   * @param handler the code that runs the action
   * @param readOnly whether the action is read-only
   * @param speculationOff whether the action waits until the actor's previous turn has committed
   * @param <A> the class of the actor object
   * @param <S> the type of the state
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   */
  public record Binding<A, S, I, O>(
      Action<I, O> action, Handler<A, S, I, O> handler, boolean readOnly, boolean speculationOff) {}

  /**
   * Returns the name of the actor type.
   *
   * @return the name, unique within its system
   */
  public String name() {
    return from.name;
  }

  /**
   * Returns the kind of the actor type: keyed, named or pooled.
   *
   * @return the kind
   */
  public Kind kind() {
    return from.kind;
  }

  /**
   * Returns how the state is persisted.
   *
   * @return the durability
   */
  public Durability durability() {
    return from.durability;
  }

  /**
   * Returns the size limits of a pooled type.
   *
   * @return the limits, or null if the definition does not set them
   */
  public ActorSettings.Pool pool() {
    return from.pool;
  }

  /**
   * Returns the full name of the proto service that the type implements.
   *
   * @return the name, or an empty string if the type has no service
   */
  public String service() {
    return from.service;
  }

  /**
   * Returns the proto file that defines the service.
   *
   * @return the file, or empty if the type has no service
   */
  public Optional<FileDescriptor> file() {
    return Optional.ofNullable(from.file);
  }

  /**
   * Returns the comments from the proto file, which the node serves in gRPC reflection and OpenAPI.
   *
   * @return the comments, by the full name of the proto element
   */
  public Map<String, String> comments() {
    return Collections.unmodifiableMap(from.comments);
  }

  /**
   * Returns the codec for the state.
   *
   * @return the codec
   */
  public Codec<S> state() {
    return from.state;
  }

  /**
   * Returns the initial state, which is used when an actor has no stored state.
   *
   * @param actor the object that runs the turn
   * @return the initial state
   */
  public S initial(A actor) {
    return from.initial.apply(actor);
  }

  /**
   * Looks up an action by name.
   *
   * @param name the action name
   * @return the action and its handler, or null if the type has no such action
   */
  public Binding<A, S, ?, ?> binding(String name) {
    return bindings.get(name);
  }

  /**
   * Returns all actions and their handlers.
   *
   * @return the actions in the order in which they were added
   */
  public Collection<Binding<A, S, ?, ?>> bindings() {
    return bindings.values();
  }

  /**
   * Returns how long an actor may be idle before it is deactivated.
   *
   * @return the timeout, or zero for the server's default
   */
  public Duration idleTimeout() {
    return from.idleTimeout;
  }

  /**
   * Returns how often the state of a snapshot actor is saved.
   *
   * @return the interval, or zero for the server's default
   */
  public Duration snapshotInterval() {
    return from.snapshotInterval;
  }

  /**
   * Returns how long one turn may take.
   *
   * @return the timeout, or zero for the server's default
   */
  public Duration turnTimeout() {
    return from.turnTimeout;
  }

  /**
   * Returns the maximum number of calls that may wait for one actor.
   *
   * @return the limit, or 0 for the server's default
   */
  public int mailboxLimit() {
    return from.mailboxLimit;
  }

  /**
   * Returns the number of shards that the type's actors are distributed over.
   *
   * @return the number, or 0 for the server's default
   */
  public int shards() {
    return from.shards;
  }

  /**
   * Returns whether each turn waits until the actor's previous turn has committed.
   *
   * @return false by default
   */
  public boolean speculationOff() {
    return from.speculationOff;
  }

  /**
   * Builds an {@link ActorDefinition}.
   *
   * @param <A> the class of the actor objects
   * @param <S> the type of the state
   */
  public static final class Builder<A, S> {
    private final String name;
    private final Map<String, Binding<A, S, ?, ?>> bindings = new LinkedHashMap<>();
    private final List<String> repeated = new ArrayList<>();
    private final Map<String, String> comments = new LinkedHashMap<>();
    private Codec<S> state;
    private Function<A, S> initial = actor -> null;
    private Kind kind = Kind.UNNAMED;
    private Durability durability = Durability.DURABLE;
    private ActorSettings.Pool pool;
    private String service = "";
    private FileDescriptor file;
    private Duration idleTimeout = Duration.ZERO;
    private Duration snapshotInterval = Duration.ZERO;
    private Duration turnTimeout = Duration.ZERO;
    private int mailboxLimit;
    private int shards;
    private boolean speculationOff;

    private Builder(String name, Codec<S> state) {
      this.name = Objects.requireNonNull(name, "name");
      this.state = Objects.requireNonNull(state, "state");
    }

    /**
     * Sets the initial state, which is used when an actor has no stored state.
     *
     * @param initial a function that creates the state
     * @return this builder
     */
    public Builder<A, S> initial(Function<A, S> initial) {
      this.initial = initial;
      return this;
    }

    /** Fills missing fields from the initial state, whose function must not need an actor object. */
    void fillMissing() {
      if (!(state instanceof JsonCodec<S> json)) {
        throw new IllegalStateException("actor type " + name + ": fillMissing needs a state with a JSON codec from Codecs");
      }
      state = json.fillingFrom(() -> initial.apply(null));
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
    public <I, O> Builder<A, S> action(Action<I, O> action, Handler<A, S, I, O> handler) {
      return add(new Binding<>(action, handler, false, false));
    }

    /**
     * Adds an action that may change the state. The action waits until the actor's previous turn
     * has committed, so it never sees uncommitted state.
     *
     * @param action the action
     * @param handler the implementation of the action
     * @param <I> the type of the argument
     * @param <O> the type of the reply
     * @return this builder
     */
    public <I, O> Builder<A, S> committedAction(Action<I, O> action, Handler<A, S, I, O> handler) {
      return add(new Binding<>(action, handler, false, true));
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
    public <I, O> Builder<A, S> readOnly(Action<I, O> action, ReadHandler<A, S, I, O> handler) {
      return add(new Binding<>(action, handler::handle, true, false));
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
    public <I, O> Builder<A, S> streaming(Action<I, O> action, StreamingHandler.Of<A, Context<S>, I, O> handler) {
      return add(new Binding<>(action, new StreamingAdapter<A, S, I, O>(action.output(), handler), false, false));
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
    public <I, O> Builder<A, S> readOnlyStreaming(Action<I, O> action, StreamingHandler.Of<A, ReadContext<S>, I, O> handler) {
      return add(new Binding<>(action, new StreamingAdapter<A, S, I, O>(action.output(), handler), true, false));
    }

    /**
     * Adds a streaming action that waits until the actor's previous turn has committed, so that it
     * never sees uncommitted state.
     *
     * @param action the action
     * @param handler the implementation of the action
     * @param <I> the type of the argument
     * @param <O> the type of the messages
     * @return this builder
     */
    public <I, O> Builder<A, S> committedStreaming(Action<I, O> action, StreamingHandler.Of<A, Context<S>, I, O> handler) {
      return add(new Binding<>(action, new StreamingAdapter<A, S, I, O>(action.output(), handler), false, true));
    }

    private Builder<A, S> add(Binding<A, S, ?, ?> binding) {
      if (bindings.put(binding.action().name(), binding) != null) {
        repeated.add(binding.action().name());
      }
      return this;
    }

    /**
     * Sets the kind of the actor type.
     *
     * @param kind the kind; {@link Kind#KEYED} by default
     * @return this builder
     */
    public Builder<A, S> kind(Kind kind) {
      this.kind = Objects.requireNonNull(kind, "kind");
      return this;
    }

    /**
     * Sets how the state is persisted.
     *
     * @param durability the durability; {@link Durability#DURABLE} by default
     * @return this builder
     */
    public Builder<A, S> durability(Durability durability) {
      this.durability = Objects.requireNonNull(durability, "durability");
      return this;
    }

    /**
     * Makes the type pooled. A pooled type has no actor keys and no stored state, and each call goes to any one of its
     * instances. This method overrides the kind and durability. If {@link ActorSettings#withPool} is used too, its
     * limits replace {@code min} and {@code max}.
     *
     * @param min the number of instances that always stay in memory
     * @param max the maximum number of concurrent instances in the cluster; 0 for the server's
     *     default
     * @return this builder
     */
    public Builder<A, S> pooled(int min, int max) {
      this.pool = ActorSettings.NONE.withPool(min, max).pool();
      this.kind = Kind.POOLED;
      return this;
    }

    /**
     * Sets the proto service that the type implements.
     *
     * @param service the full name of the service
     * @param file the proto file that defines the service
     * @return this builder
     */
    public Builder<A, S> service(String service, FileDescriptor file) {
      this.service = Objects.requireNonNull(service, "service");
      this.file = Objects.requireNonNull(file, "file");
      return this;
    }

    /**
     * Adds comments from the proto file.
     *
     * @param pairs names and comments in alternation: the full name of a proto element, its
     *     comment, the next name, and so on
     * @return this builder
     */
    public Builder<A, S> comments(String... pairs) {
      for (int i = 0; i < pairs.length; i += 2) {
        comments.put(pairs[i], pairs[i + 1]);
      }
      return this;
    }

    /**
     * Sets how long an actor may be idle before it is deactivated.
     *
     * @param idleTimeout the timeout, or zero for the server's default
     * @return this builder
     */
    public Builder<A, S> idleTimeout(Duration idleTimeout) {
      this.idleTimeout = idleTimeout;
      return this;
    }

    /**
     * Sets how often the state of a snapshot actor is saved.
     *
     * @param snapshotInterval the interval, or zero for the server's default
     * @return this builder
     */
    public Builder<A, S> snapshotInterval(Duration snapshotInterval) {
      this.snapshotInterval = snapshotInterval;
      return this;
    }

    /**
     * Sets how long one turn may take.
     *
     * @param turnTimeout the timeout, or zero for the server's default
     * @return this builder
     */
    public Builder<A, S> turnTimeout(Duration turnTimeout) {
      this.turnTimeout = turnTimeout;
      return this;
    }

    /**
     * Sets the maximum number of calls that may wait for one actor.
     *
     * @param mailboxLimit the limit, or 0 for the server's default
     * @return this builder
     */
    public Builder<A, S> mailboxLimit(int mailboxLimit) {
      this.mailboxLimit = mailboxLimit;
      return this;
    }

    /**
     * Sets the number of shards that the type's actors are distributed over. The number is fixed when the type is first
     * registered.
     *
     * @param shards the number, or 0 for the server's default
     * @return this builder
     */
    public Builder<A, S> shards(int shards) {
      this.shards = shards;
      return this;
    }

    /**
     * Disables speculative execution. By default, a turn may start while the actor's previous turn
     * is still committing. Without speculation, each turn waits for that commit.
     *
     * @param speculationOff true to disable speculative execution
     * @return this builder
     */
    public Builder<A, S> speculationOff(boolean speculationOff) {
      this.speculationOff = speculationOff;
      return this;
    }

    /**
     * Builds the definition.
     *
     * @return the definition
     * @throws IllegalStateException if two actions have the same name
     */
    public ActorDefinition<A, S> build() {
      if (!repeated.isEmpty()) {
        throw new IllegalStateException("actor type " + name + " defines an action twice: " + repeated);
      }
      return new ActorDefinition<>(this);
    }
  }
}
