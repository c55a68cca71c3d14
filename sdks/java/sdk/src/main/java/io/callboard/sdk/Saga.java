package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.SagaCallIds;
import io.callboard.sdk.internal.TurnContext;
import io.callboard.sdk.internal.TurnEngine;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiFunction;
import java.util.function.Function;

/**
 * A sequence of steps that change several actors. If a step fails, the saga undoes the earlier
 * steps by running their compensations. A saga belongs to one durable actor, the coordinator. The
 * saga's progress is stored in the coordinator's state, and each turn runs one step. A {@code Saga}
 * object is stateless and thread-safe, so create one per coordinator type.
 *
 * <pre>{@code
 * static final Saga<State, Order> SAGA =
 *     Saga.<State, Order>builder(Order.class)
 *         .step("reserve", Shop::reserve, Shop::release)
 *         .step("charge", Shop::charge, Shop::refund)
 *         .progress(State::saga, State::withSaga)
 *         .build();
 * }</pre>
 *
 * <p>A step that runs out of attempts is compensated too, although it may never have taken effect.
 * A compensation must therefore check that its step happened.
 *
 * <p>The guarantees are the same in every SDK; see {@code sdks/SAGA.md}.
 *
 * @param <S> the type of the coordinator's state
 * @param <D> the type of the saga's data, which is passed from step to step and stored as JSON
 */
public final class Saga<S, D> {
  /**
   * The default coordinator action, which the coordinator calls on itself to run each step. The action is named
   * {@code saga} and takes a JSON argument.
   */
  public static final Action<SagaTurn, Void> ACTION = Action.json("saga", SagaTurn.class, Void.class);

  private static final Codec<JsonNode> JSON = Codecs.json(JsonNode.class);
  /**
   * The delay before the first retry. The delay doubles with each attempt. Ten attempts therefore
   * span more than a minute, long enough to survive a brief faulty deployment.
   */
  private static final long RETRY_MS_FIRST = 200;
  private static final int RETRY_DOUBLED_MAX = 20;
  /**
   * Reasons for which Callboard rejects a call before it can run. After any other Callboard error, it is unknown
   * whether the call took effect.
   */
  private static final Set<String> REJECTED_BEFORE_RUN =
      Set.of(
          "INVALID_ARGUMENT",
          "INVALID_ACTOR_KEY",
          "PAYLOAD_TOO_LARGE",
          "METADATA_TOO_LARGE",
          "CALL_CYCLE",
          "CHAIN_TOO_LONG");
  /** Reasons of errors whose message contains the text of an uncaught exception. */
  private static final Set<String> QUOTE_EXCEPTIONS = Set.of("ACTION_ERROR", "INIT_FAILED", "STATE_UNREADABLE");

  /**
   * The action or the compensation of a step.
   *
   * @param <S> the type of the coordinator's state
   * @param <D> the type of the saga's data
   */
  @FunctionalInterface
  public interface Do<S, D> {
    /**
     * Runs the action or compensation. Calls made through the context keep their request ids across
     * attempts of the same step.
     *
     * <p>If a step throws an {@link ActorError}, the saga assumes that the step had no effect, and
     * compensates only the earlier steps. A step should therefore make only one call that changes
     * something, or undo its own changes before it throws. After any other error, including a crash
     * of a called actor, the step is retried.
     *
     * @param context the context of the turn
     * @param data the saga's data
     * @return the data for later steps and for the compensations
     * @throws Exception if the step fails
     */
    D run(Context<S> context, D data) throws Exception;
  }

  private record Step<S, D>(String name, Set<String> formerly, Do<S, D> action, Do<S, D> compensate) {
    boolean hasName(String stored) {
      return name.equals(stored) || formerly.contains(stored);
    }
  }

  private final List<Step<S, D>> steps;
  private final Codec<D> data;
  private final Function<S, SagaProgress> load;
  private final BiFunction<S, SagaProgress, S> save;
  private final Function<SagaTurn, Function<ActorId, ActorCall<?, ?>>> call;
  private final int attempts;
  private final Duration watch;

  private Saga(Builder<S, D> from) {
    this.steps = List.copyOf(from.steps);
    this.data = from.data;
    this.load = Objects.requireNonNull(from.load, "call progress(...) on the saga builder to specify where the progress is stored");
    this.save = from.save;
    this.call = from.call;
    this.attempts = from.attempts;
    this.watch = from.watch;
  }

  /**
   * Returns a builder for a saga.
   *
   * @param data the class of the saga's data
   * @param <S> the type of the coordinator's state
   * @param <D> the type of the saga's data
   * @return a builder
   */
  public static <S, D> Builder<S, D> builder(Class<D> data) {
    return new Builder<>(Codecs.json(data));
  }

  /**
   * Returns a builder for a saga whose data has a custom codec.
   *
   * @param data the codec for the saga's data, which must produce JSON
   * @param <S> the type of the coordinator's state
   * @param <D> the type of the saga's data
   * @return a builder
   */
  public static <S, D> Builder<S, D> builder(Codec<D> data) {
    return new Builder<>(data);
  }

  /**
   * Starts a saga if this turn commits.
   *
   * @param context the context of any action of the coordinator
   * @param data the saga's initial data
   * @return the saga's id
   * @throws ActorError SAGA_RUNNING if an earlier saga is still running or compensating
   */
  public String start(Context<S> context, D data) {
    SagaProgress old = load.apply(context.state());
    if (old != null && old.status().isInProgress()) {
      throw new ActorError(
              ErrorCode.FAILED_PRECONDITION,
              "SAGA_RUNNING",
              "saga " + old.id() + " is still in progress; wait for it to finish before starting another")
          .with("saga", old.id());
    }
    String id = RequestIds.next(context.now().toEpochMilli());
    SagaProgress progress =
        new SagaProgress(id, SagaStatus.RUNNING, steps.get(0).name(), 1, 0, 0, json(data), null);
    save(context, progress);
    tell(context, progress, 0);
    scheduleWatchdog(context, progress);
    return id;
  }

  /**
   * Returns the status of the saga.
   *
   * @param state the coordinator's state
   * @return the status, or empty if no saga was ever started
   */
  public Optional<SagaStatus> status(S state) {
    return Optional.ofNullable(load.apply(state)).map(SagaProgress::status);
  }

  /**
   * Resumes the compensation of a failed saga, with the attempt count reset.
   *
   * @param context the context of any action of the coordinator
   * @throws ActorError SAGA_NOT_FAILED if the status is not {@link SagaStatus#FAILED}
   */
  public void resume(Context<S> context) {
    SagaProgress failed = load.apply(context.state());
    if (failed == null || failed.status() != SagaStatus.FAILED) {
      String found = failed == null ? "was never started" : "is " + failed.status();
      throw new ActorError(
          ErrorCode.FAILED_PRECONDITION, "SAGA_NOT_FAILED", "the saga " + found + "; only a failed saga can be resumed");
    }
    SagaProgress progress =
        new SagaProgress(
            failed.id(), SagaStatus.COMPENSATING, failed.step(), failed.turn() + 1, 0, failed.refused(), failed.again(),
            failed.data(), failed.error());
    save(context, progress);
    tell(context, progress, 0);
    scheduleWatchdog(context, progress);
  }

  /**
   * Runs the next step. Use this method as the handler of the coordinator action.
   *
   * @param context the context of the coordinator action
   * @param argument the argument of the coordinator action
   * @return the reply for the action to return
   */
  public Reply<Void> turn(Context<S> context, SagaTurn argument) {
    SagaProgress progress = load.apply(context.state());
    if (progress == null || !progress.id().equals(argument.saga()) || !progress.status().isInProgress()) {
      return Reply.of(null);
    }
    String incompatibility = incompatibility(progress);
    if (incompatibility != null) {
      context.log().log(System.Logger.Level.ERROR, "saga " + progress.id() + " is waiting for a compatible host: " + incompatibility);
      if (argument.watch() != 0) {
        scheduleWatchdog(context, progress);
      }
    } else if (argument.watch() != 0) {
      runWatchdog(context, progress, argument.watch());
    } else if (argument.turn() == progress.turn()) {
      run(context, progress);
    }
    return Reply.of(null);
  }

  /**
   * Checks whether this host can continue the saga, which another version of the code may have
   * stored. Returns the reason why the host cannot continue, or null if there is no problem.
   */
  private String incompatibility(SagaProgress progress) {
    if (index(progress) < 0) {
      return "it is at step \"" + progress.step() + "\", which this host does not have; list the name in formerly(...) if the step was"
          + " renamed";
    }
    try {
      data.decode(JSON.encode(progress.data()));
      return null;
    } catch (RuntimeException e) {
      return "its data cannot be decoded: " + e.getMessage();
    }
  }

  private void run(Context<S> context, SagaProgress progress) {
    if (!(context instanceof TurnContext<S> turn)) {
      throw new IllegalArgumentException("Saga.turn requires the context that was passed to the action");
    }
    Step<S, D> step = steps.get(index(progress));
    boolean undo = progress.status() == SagaStatus.COMPENSATING;
    String key = progress.id() + "/" + progress.step();
    if (undo) {
      key += "/undo" + (progress.refused() == 0 ? "" : progress.refused());
    }
    Do<S, D> body = undo ? step.compensate() : step.action();
    SagaCallIds names = new SagaCallIds(key, progress.again(), undo);
    JsonNode changed;
    turn.beginStep(names);
    try {
      D given = data.decode(JSON.encode(progress.data()));
      changed = body == null ? progress.data() : json(body.run(context, given));
      turn.endStep();
    } catch (Throwable e) { // The saga must continue after any throwable, even an Error such as a missing class.
      turn.undoStep();
      context.cancellation().throwIfCancelled();
      Throwable cause = TurnEngine.unwrap(e);
      log(context, progress, cause);
      SagaProgress next = failed(progress, names.again(), cause);
      save(context, next);
      if (next.status().isInProgress()) {
        tell(context, next, next.attempt() == 0 ? 0 : pauseMs(next.attempt(), cause));
      }
      return;
    }
    advance(context, progress.with(changed));
  }

  /**
   * Returns the delay before a step is retried. The delay is at most half the watchdog's interval.
   * Otherwise the watchdog could conclude that the delayed turn was lost.
   */
  private long pauseMs(int attempt, Throwable cause) {
    long askedMs = cause instanceof CallException error ? error.retryAfter().toMillis() : 0;
    long ownMs = RETRY_MS_FIRST << Math.min(attempt - 1, RETRY_DOUBLED_MAX);
    return Math.min(watch.toMillis() / 2, Math.max(askedMs, ownMs));
  }

  /** Logs a step failure. Call errors are expected in a saga, so only other exceptions get a stack trace. */
  private void log(Context<S> context, SagaProgress progress, Throwable cause) {
    String what = "saga " + progress.id() + " failed at step " + progress.step() + " (" + progress.status() + ")";
    if (cause instanceof CallException error) {
      context.log().log(System.Logger.Level.INFO, what + ": " + error);
    } else {
      context.log().log(System.Logger.Level.WARNING, what, cause);
    }
  }

  private void advance(Context<S> context, SagaProgress progress) {
    boolean running = progress.status() == SagaStatus.RUNNING;
    int at = index(progress);
    String following;
    if (running) {
      following = at + 1 < steps.size() ? steps.get(at + 1).name() : null;
    } else {
      following = compensatedBefore(at);
    }
    SagaProgress.Failure error = running ? null : progress.error();
    if (following == null) {
      SagaStatus over = running ? SagaStatus.DONE : SagaStatus.COMPENSATED;
      save(context, progress.at(over, progress.step(), progress.turn(), error));
      return;
    }
    SagaProgress next = progress.at(progress.status(), following, progress.turn() + 1, error);
    save(context, next);
    tell(context, next, 0);
  }

  /**
   * Returns the new progress after a failure of the current step. {@code cause} is null if the
   * step's turn was lost to a timeout or a host crash.
   */
  private SagaProgress failed(SagaProgress progress, Map<String, Integer> again, Throwable cause) {
    boolean exhausted = progress.attempt() + 1 >= attempts;
    SagaProgress.Failure error = failure(progress.step(), cause);
    if (progress.status() == SagaStatus.COMPENSATING) {
      // While the compensation is being retried, keep reporting the original step's error. Report
      // the compensation's own error only once it has run out of attempts.
      return exhausted
          ? progress.failed(SagaStatus.FAILED, again, error)
          : progress.failed(SagaStatus.COMPENSATING, again, progress.error());
    }
    boolean nothingDone = hadNoEffect(cause);
    if (!nothingDone && !exhausted) {
      return progress.failed(SagaStatus.RUNNING, again, error);
    }
    // A rejected step had no effect. A step that ran out of attempts may have had one, so it is compensated too.
    int at = index(progress);
    String back = compensatedBefore(nothingDone ? at : at + 1);
    return back == null
        ? progress.at(SagaStatus.COMPENSATED, progress.step(), progress.turn() + 1, error)
        : progress.at(SagaStatus.COMPENSATING, back, progress.turn() + 1, error);
  }

  private void runWatchdog(Context<S> context, SagaProgress progress, int watchedTurn) {
    SagaProgress now = progress;
    if (progress.turn() == watchedTurn) {
      now = failed(progress, progress.again(), null);
      save(context, now);
      if (!now.status().isInProgress()) {
        return;
      }
      tell(context, now, 0);
    }
    scheduleWatchdog(context, now);
  }

  /** Returns the index of the current step, or -1 if this version of the code has no step with that name. */
  private int index(SagaProgress progress) {
    for (int i = 0; i < steps.size(); i++) {
      if (steps.get(i).hasName(progress.step())) {
        return i;
      }
    }
    return -1;
  }

  /** Returns the name of the last step before index {@code at} that has a compensation, or null if there is none. */
  private String compensatedBefore(int at) {
    for (int i = at - 1; i >= 0; i--) {
      if (steps.get(i).compensate() != null) {
        return steps.get(i).name();
      }
    }
    return null;
  }

  private JsonNode json(D value) {
    return JSON.decode(data.encode(value));
  }

  private void save(Context<S> context, SagaProgress progress) {
    context.setState(save.apply(context.state(), progress));
  }

  private void tell(Context<S> context, SagaProgress progress, long delayMs) {
    context.tell(
        call.apply(new SagaTurn(progress.id(), progress.turn(), 0)).apply(context.self()),
        Duration.ofMillis(delayMs));
  }

  private void scheduleWatchdog(Context<S> context, SagaProgress progress) {
    context.tell(call.apply(new SagaTurn(progress.id(), 0, progress.turn())).apply(context.self()), watch);
  }

  /** Returns whether the error guarantees that the step had no effect. */
  private static boolean hadNoEffect(Throwable cause) {
    if (!(cause instanceof CallException error) || SagaCallIds.isCrash(error)) {
      return false;
    }
    return error.fromActor() ? error.retry() == RetryAdvice.NEVER : REJECTED_BEFORE_RUN.contains(error.reason());
  }

  private static SagaProgress.Failure failure(String step, Throwable cause) {
    if (cause == null) {
      return new SagaProgress.Failure(step, "TURN_VANISHED", "the turn timed out, or its hosts crashed");
    }
    // Keep the text of an exception out of the progress. Callers can read the progress in replies
    // and in the state, and the node cannot redact the text there.
    String hidden = "the step failed with an unexpected error; see the host's log for the cause";
    if (cause instanceof CallException error) {
      boolean quotesException = error.crashed() || QUOTE_EXCEPTIONS.contains(error.reason());
      return new SagaProgress.Failure(step, error.reason(), quotesException ? hidden : error.getMessage());
    }
    return new SagaProgress.Failure(step, "ACTION_ERROR", hidden);
  }

  /**
   * Builds a {@link Saga}.
   *
   * @param <S> the type of the coordinator's state
   * @param <D> the type of the saga's data
   */
  public static final class Builder<S, D> {
    private final Codec<D> data;
    private final List<Step<S, D>> steps = new ArrayList<>();
    private Function<S, SagaProgress> load;
    private BiFunction<S, SagaProgress, S> save;
    private Function<SagaTurn, Function<ActorId, ActorCall<?, ?>>> call =
        turn -> self -> self.action(ACTION).with(turn);
    private int attempts = 10;
    private Duration watch = Duration.ofMinutes(1);

    private Builder(Codec<D> data) {
      this.data = Objects.requireNonNull(data, "data");
    }

    /**
     * Adds a step with a compensation.
     *
     * @param name the step's name, unique within the saga. It is stored in the progress, so pass the old name to
     *     {@link #formerly} if you rename the step
     * @param action performs the step
     * @param compensate undoes the step. The compensation also runs after the step has run out of attempts. It must
     *     therefore check whether the step took effect, and succeed if there is nothing to undo
     * @return this builder
     */
    public Builder<S, D> step(String name, Do<S, D> action, Do<S, D> compensate) {
      checkFree(Objects.requireNonNull(name, "name"));
      steps.add(new Step<>(name, Set.of(), Objects.requireNonNull(action, "action"), compensate));
      return this;
    }

    private void checkFree(String name) {
      if (steps.stream().anyMatch(step -> step.hasName(name))) {
        throw new IllegalArgumentException("two steps of a saga have the name \"" + name + "\"");
      }
    }

    /**
     * Declares earlier names of the most recently added step, so that sagas that were stored under those names can
     * continue.
     *
     * @param names the step's earlier names
     * @return this builder
     */
    public Builder<S, D> formerly(String... names) {
      if (steps.isEmpty()) {
        throw new IllegalStateException("formerly(...) must follow the step(...) that it applies to");
      }
      List.of(names).forEach(this::checkFree);
      Step<S, D> last = steps.remove(steps.size() - 1);
      steps.add(new Step<>(last.name(), Set.of(names), last.action(), last.compensate()));
      return this;
    }

    /**
     * Adds a step that needs no compensation.
     *
     * @param name the step's name, unique within the saga
     * @param action performs the step
     * @return this builder
     */
    public Builder<S, D> step(String name, Do<S, D> action) {
      return step(name, action, null);
    }

    /**
     * Specifies where the progress is stored in the coordinator's state.
     *
     * @param load returns the progress from a state, or null if no saga was ever started
     * @param save returns a state that contains the given progress
     * @return this builder
     */
    public Builder<S, D> progress(Function<S, SagaProgress> load, BiFunction<S, SagaProgress, S> save) {
      this.load = Objects.requireNonNull(load, "load");
      this.save = Objects.requireNonNull(save, "save");
      return this;
    }

    /**
     * Sets the action that the coordinator calls on itself to run each step. The action's handler must call
     * {@link Saga#turn}.
     *
     * @param action the action; {@link Saga#ACTION} by default
     * @return this builder
     */
    public Builder<S, D> action(Action<SagaTurn, ?> action) {
      return action(action, Function.identity());
    }

    /**
     * Sets a coordinator action with a custom argument type, such as a protobuf message. Its handler must call
     * {@link Saga#turn}.
     *
     * @param action the action
     * @param argument converts a {@link SagaTurn} to the action's argument
     * @param <I> the type of the argument
     * @return this builder
     */
    public <I> Builder<S, D> action(Action<I, ?> action, Function<SagaTurn, I> argument) {
      this.call = turn -> self -> self.action(action).with(argument.apply(turn));
      return this;
    }

    /**
     * Sets the maximum number of attempts of each step and compensation.
     *
     * @param attempts the number of attempts; 10 by default
     * @return this builder
     */
    public Builder<S, D> attempts(int attempts) {
      if (attempts < 1) {
        throw new IllegalArgumentException("saga attempts must be at least 1, got " + attempts);
      }
      this.attempts = attempts;
      return this;
    }

    /**
     * Sets how often the watchdog checks that the saga is making progress. If a step's turn was
     * lost to a timeout or a host crash, the watchdog retries the step.
     *
     * @param watch the interval, which must be longer than the type's turn timeout; one minute by
     *     default
     * @return this builder
     */
    public Builder<S, D> watch(Duration watch) {
      if (watch.isNegative() || watch.isZero()) {
        throw new IllegalArgumentException("the watch interval must be positive, got " + watch);
      }
      this.watch = watch;
      return this;
    }

    /**
     * Builds the saga.
     *
     * @return the saga
     * @throws IllegalStateException if no step was added
     */
    public Saga<S, D> build() {
      if (steps.isEmpty()) {
        throw new IllegalStateException("a saga needs at least one step");
      }
      return new Saga<>(this);
    }
  }
}
