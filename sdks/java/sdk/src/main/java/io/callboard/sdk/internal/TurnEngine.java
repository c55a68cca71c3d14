package io.callboard.sdk.internal;

import io.callboard.sdk.Actor;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorDefinition.Binding;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Codec;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Kind;
import io.callboard.sdk.Reply;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import io.callboard.type.v1.Retry;
import java.time.Duration;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Runs the turns of one actor type: looks up the action, decodes its input, calls the user's code, and encodes the
 * result. The host and the test kit share this class, so tests behave exactly like a host.
 *
 * @param <A> the class of the actor objects
 * @param <S> the type of the state
 */
public final class TurnEngine<A, S> {
  /** A built-in action that only checks whether this version of the code can read the state. */
  private static final String CHECK = "$check";
  /** The node's default turn timeout. */
  private static final Duration TURN_TIMEOUT_DEFAULT = Duration.ofSeconds(30);

  /** The error reason for an argument that the host cannot decode. */
  static final String BAD_ARGUMENT = "INVALID_ARGUMENT_PAYLOAD";

  private final ActorDefinition<A, S> definition;
  private final ActorSettings settings;
  private final Supplier<? extends Actor<S>> actors;
  private final ReadOnlyChangeDetector reads = new ReadOnlyChangeDetector();
  private final TimerRules timers;

  private TurnEngine(
      ActorDefinition<A, S> definition, ActorSettings settings, Supplier<? extends Actor<S>> actors) {
    settings.check(definition);
    this.definition = definition;
    this.settings = settings;
    this.actors = actors;
    this.timers = new TimerRules(definition, settings);
  }

  /**
   * Creates an engine for the actors that a supplier creates.
   *
   * @param actors creates the actor object for each turn
   * @param <S> the type of the state
   * @return the engine
   * @throws IllegalStateException if the type's settings name actions that it does not have
   */
  public static <S> TurnEngine<?, S> of(Supplier<? extends Actor<S>> actors) {
    Actor<S> actor = actors.get();
    return new TurnEngine<>(actor.definition(), actor.settings(), actors);
  }

  /**
   * Returns the definition of the actor type.
   *
   * @return the definition
   */
  public ActorDefinition<A, S> definition() {
    return definition;
  }

  /**
   * Returns the settings of the actor type.
   *
   * @return the settings
   */
  public ActorSettings settings() {
    return settings;
  }

  /**
   * Returns the turn timeout of an action.
   *
   * @param action the name of the action
   * @return the action's turn timeout, or the type's turn timeout if the action has none
   */
  public Duration turnTimeout(String action) {
    ActorSettings.ActionSettings own = settings.actions().get(action);
    if (own != null && !own.turnTimeout().isZero()) {
      return own.turnTimeout();
    }
    return definition.turnTimeout().isZero() ? TURN_TIMEOUT_DEFAULT : definition.turnTimeout();
  }

  /**
   * Creates a cell for an actor's state.
   *
   * @param bytes the stored state; an empty content type means that there is none
   * @return the cell
   */
  public StateCell<S> cell(Payload bytes) {
    return new StateCell<>(definition.state(), settings.version(), bytes);
  }

  /**
   * Decodes the state in a cell.
   *
   * @param cell the cell
   * @return the state, or the initial state if there is none
   * @throws IllegalArgumentException if the state cannot be decoded
   */
  public S read(StateCell<S> cell) {
    if (!cell.exists()) {
      return definition.initial(newActor());
    }
    try {
      cell.load();
    } catch (Exception e) {
      throw new IllegalArgumentException("the state cannot be read: " + e.getMessage(), e);
    }
    return cell.value();
  }

  @SuppressWarnings("unchecked") // The definition comes from an object of the same class.
  private A newActor() {
    return (A) actors.get();
  }

  /**
   * Runs one turn, and updates the cell with the new state.
   *
   * @param input the turn
   * @param cell the state before the turn
   * @param done called once with the outcome, possibly on another thread
   */
  public void run(TurnInput input, StateCell<S> cell, Consumer<TurnOutcome> done) {
    if (input.turn().getAction().equals(CHECK)) {
      done.accept(check(input, cell));
      return;
    }
    Telemetry.TurnSpan span = Telemetry.begin(input.self(), input.turn());
    if (span == null) {
      dispatch(input, null, cell, done);
      return;
    }
    Consumer<TurnOutcome> ended = span::end;
    span.around(() -> dispatch(input, span, cell, ended.andThen(done)));
  }

  private void dispatch(TurnInput input, Telemetry.TurnSpan span, StateCell<S> cell, Consumer<TurnOutcome> done) {
    Binding<A, S, ?, ?> binding = definition.binding(input.turn().getAction());
    if (binding == null) {
      done.accept(unknownAction(input));
      return;
    }
    runBound(binding, input, span, cell, done);
  }

  private TurnOutcome check(TurnInput input, StateCell<S> cell) {
    TurnOutcome unreadable = load(input, cell);
    return unreadable != null ? unreadable : new TurnOutcome.Replied(Payload.getDefaultInstance(), null, null, null);
  }

  /** Loads the state before the action runs. Returns a failure if the state is unreadable, and null otherwise. */
  private TurnOutcome load(TurnInput input, StateCell<S> cell) {
    try {
      cell.load();
      if (input.turn().getAction().equals(CHECK)) {
        cell.check();
      }
      return null;
    } catch (Throwable e) { // Codecs, migrations and constructors are user code and may throw anything.
      String message = name(input) + " was not run: this host cannot read the actor's state: " + detail(e)
          + ". The stored state is unchanged, and a compatible host can still use it.";
      return new TurnOutcome.Failed(Wire.refusal(ErrorCode.INTERNAL, "STATE_UNREADABLE", message), e);
    }
  }

  private <I, O> void runBound(
      Binding<A, S, I, O> binding, TurnInput input, Telemetry.TurnSpan span, StateCell<S> cell, Consumer<TurnOutcome> done) {
    TurnOutcome unreadable = load(input, cell);
    if (unreadable != null) {
      done.accept(unreadable);
      return;
    }
    I argument;
    try {
      Codec<I> codec = binding.action().input();
      Payload payload = input.turn().getPayload();
      argument = codec instanceof JsonCodec<I> json ? json.decodeArgument(payload) : codec.decode(payload);
    } catch (Throwable e) { // Codecs and constructors are user code and may throw anything.
      String why = DecodeFailures.unexpected(e) == null ? detail(e) : DecodeFailures.redacted(e);
      String message = name(input) + " was not run: its argument cannot be decoded: " + why;
      CallError error = Wire.refusal(ErrorCode.INVALID_ARGUMENT, BAD_ARGUMENT, message);
      done.accept(new TurnOutcome.Failed(error, e));
      return;
    }
    boolean readOnly = binding.readOnly() || input.turn().getReadOnly();
    TurnContext<S> context = null;
    Reply<O> reply;
    try {
      A actor = newActor();
      if (!readOnly) {
        cell.recordBaseline();
      }
      S state = cell.exists() ? cell.value() : definition.initial(actor);
      context = new TurnContext<>(input, span, state, readOnly ? reads : null, definition.state(), timers);
      reply = binding.handler().handle(actor, context, argument);
    } catch (Throwable e) { // The node needs a result, regardless of what the user's code throws.
      done.accept(failed(input, context, cell, e, argument));
      return;
    }
    if (reply == null || reply.stage() == null) {
      done.accept(replied(binding, input, context, cell, reply));
      return;
    }
    TurnContext<S> running = context;
    reply
        .stage()
        .whenComplete(
            (value, error) ->
                done.accept(
                    error != null
                        ? failed(input, running, cell, error, argument)
                        : replied(binding, input, running, cell, Reply.of(value))));
  }

  private <O> TurnOutcome replied(
      Binding<A, S, ?, O> binding, TurnInput input, TurnContext<S> context, StateCell<S> cell, Reply<O> answer) {
    try {
      context.closeWriters();
      context.end();
      Payload reply = payload(binding, input, context, answer);
      if (binding.readOnly() || input.turn().getReadOnly()) {
        context.checkUnchanged();
        cell.discard();
        return new TurnOutcome.Replied(reply, null, null, null);
      }
      Payload state = null;
      // Store the initial state on the actor's first turn. Otherwise the actor's state would change
      // if a later version of the code had a different initial state. Pooled actors store no state.
      boolean begins = !cell.exists() && definition.kind() != Kind.POOLED && settings.pool() == null;
      if (context.replaced() || context.mayHaveMutatedState() || begins) {
        state = cell.changed(context.finalState());
        cell.commit(context.finalState(), state);
      }
      return new TurnOutcome.Replied(reply, state, context.finalTags(), context.outputs().build());
    } catch (Throwable e) { // Encoding also calls user code.
      return failed(input, context, cell, e, null);
    }
  }

  /** Encodes the reply, or the argument for the next actor if the reply is delegated. */
  private static <O> Payload payload(
      Binding<?, ?, ?, O> binding, TurnInput input, TurnContext<?> context, Reply<O> answer) {
    if (answer != null && answer.next() != null) {
      if (binding.readOnly() || input.turn().getReadOnly()) {
        throw new IllegalStateException(input.turn().getAction() + " is read-only and cannot pipe or forward");
      }
      return context.outputs().next(answer.next(), binding.action());
    }
    O value = answer == null ? null : answer.value();
    return value == null ? Payload.getDefaultInstance() : InvalidValueException.encode(binding.action().output(), value, "reply");
  }

  private TurnOutcome failed(
      TurnInput input, TurnContext<S> context, StateCell<S> cell, Throwable thrown, Object argument) {
    if (context != null) {
      context.end();
    }
    cell.discard();
    if (input.token().isCancelled()) {
      return new TurnOutcome.Cancelled();
    }
    Throwable cause = unwrap(thrown);
    String why = cause instanceof InvalidValueException ? cause.getMessage() : named(cause);
    if (cause instanceof CallException error) {
      boolean declared = error.fromActor() && !error.crashed();
      if (declared || !error.reason().equals(BAD_ARGUMENT)) {
        return new TurnOutcome.Failed(Wire.actionError(error), error);
      }
      // The action called another actor with an invalid argument. Report this as a crash. The
      // original reason would tell this action's caller that the caller's argument was invalid and that nothing ran.
      why = "a call that was rejected with " + BAD_ARGUMENT + ": " + error.getMessage();
    }
    String missing = cause instanceof NullPointerException ? NullFields.in(argument) : "";
    CallError error =
        CallError.newBuilder()
            .setCode(ErrorCode.INTERNAL.number())
            .setReason("ACTION_ERROR")
            .setMessage(name(input) + " failed with " + why + missing)
            .setRetry(Retry.RETRY_NEVER)
            .setFromActor(true)
            .setCrashed(true)
            .build();
    return new TurnOutcome.Failed(error, cause);
  }

  /** Returns the exception without the wrappers that futures add. */
  public static Throwable unwrap(Throwable thrown) {
    boolean isWrapper = thrown instanceof CompletionException || thrown instanceof ExecutionException;
    return isWrapper && thrown.getCause() != null ? unwrap(thrown.getCause()) : thrown;
  }

  private TurnOutcome unknownAction(TurnInput input) {
    String message =
        "actor type " + definition.name() + " has no action \"" + input.turn().getAction() + "\"; its actions are "
            + definition.bindings().stream().map(b -> b.action().name()).toList();
    return new TurnOutcome.Failed(
        Wire.refusal(ErrorCode.NOT_FOUND, "UNKNOWN_ACTION", name(input) + " was not run: " + message), null);
  }

  private static String detail(Throwable cause) {
    // A codec's IllegalArgumentException explains itself. For other exceptions, the class name is needed too.
    return cause instanceof IllegalArgumentException ? cause.getMessage() : named(cause);
  }

  private static String named(Throwable cause) {
    return cause.getClass().getSimpleName() + (cause.getMessage() == null ? "" : ": " + cause.getMessage());
  }

  private static String name(TurnInput input) {
    return input.self() + " " + input.turn().getAction();
  }
}
