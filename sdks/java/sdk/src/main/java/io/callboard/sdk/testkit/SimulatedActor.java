package io.callboard.sdk.testkit;

import io.callboard.host.v1.Turn;
import io.callboard.host.v1.Workflow;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Deliver;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Kind;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.RetryPolicy;
import io.callboard.sdk.internal.InitAction;
import io.callboard.sdk.internal.Principals;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.StreamingAdapter;
import io.callboard.sdk.internal.TimerRules;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.Wire;
import io.callboard.type.v1.Payload;
import io.callboard.type.v1.Retry;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Simulates one actor in a test: its committed state, its activations and its turns. */
final class SimulatedActor<S> {
  /** The minimum retention time of outcomes. */
  private static final Duration OUTCOME_WINDOW = Duration.ofMinutes(10);

  private record Stored(String action, Payload argument, TurnOutcome outcome, NextCall next, Map<String, String> metadata, Instant at) {}

  final NamedTimers namedTimers = new NamedTimers();

  private final SimulatedLog log;
  private final TestEnvironment environment;
  private final TurnEngine<?, S> engine;
  private final ActorId self;
  private final Clock clock;
  private final Map<String, Instant> timers = new LinkedHashMap<>();
  private final Map<String, Stored> outcomes = new HashMap<>();
  private final TurnRunner<S> runner;
  private Payload state = Payload.getDefaultInstance();
  private Map<String, String> tags = Map.of();
  private boolean active;
  private Instant lastCall;
  private int activations;
  /**
   * The actor's revision. As on a node, deleting the actor does not reset the revision, so use {@link #exists} to find
   * out whether the actor exists.
   */
  private long revision;
  private boolean exists;
  private long lastTurnId;
  private int checkpoints;
  private NextCall next;
  private Map<String, String> replyMetadata = Map.of();

  SimulatedActor(TestEnvironment environment, TurnEngine<?, S> engine, ActorId self) {
    this.environment = environment;
    this.engine = engine;
    this.self = self;
    this.clock = environment.clock;
    this.log = new SimulatedLog(engine, clock);
    this.runner = new TurnRunner<>(environment, engine, self);
    this.lastCall = clock.instant();
  }

  /** Runs a turn in isolation, on the given state and with the clock set to the call's time. Commits nothing. */
  TurnOutcome runIsolated(Turn turn, Payload before) {
    Instant now = clock.instant();
    clock.set(Instant.ofEpochMilli(turn.getCreatedAtMs()));
    try {
      return runner.run(turn, new TurnRunner.Before(before, tags, activations), false, Recipient.NONE, TurnRunner.NO_TIMEOUT).outcome();
    } finally {
      clock.set(now);
    }
  }

  /** Handles a call from an actor or a channel, and returns the reply. */
  Payload answer(Effect effect, Fault fault, int attempt, Duration timeout) {
    boolean outside = effect.source() == null;
    String principal = Principals.of(effect.metadata()).orElse(null);
    TestCall how = TestCall.plain().withMetadata(effect.metadata()).withPrincipal(principal).withFault(fault).withAttempt(attempt);
    TestCall call = outside ? how : how.withCaller(effect.source());
    return answer(effect.action(), effect.argument(), effect.requestId(), call, true, Recipient.NONE, timeout);
  }

  /** Runs a call, or replays the stored outcome of its request id. If {@code counts}, the call restarts the idle timeout. */
  Payload answer(String action, Payload payload, String requestId, TestCall how, boolean counts, Recipient recipient, Duration timeout) {
    if (runner.isRunning()) {
      throw new CallException(
          ErrorCode.FAILED_PRECONDITION, "CALL_CYCLE", self + " was called while its turn is still running:"
              + " either the calls form a cycle, or the test has not closed one of its streams", RetryAdvice.NEVER);
    }
    if (counts) {
      lastCall = clock.instant();
    }
    activate();
    Stored stored = outcomes.get(requestId);
    if (stored == null || isExpired(stored)) {
      TurnOutcome outcome = committed(action, payload, requestId, how, recipient, timeout);
      stored = new Stored(action, payload, outcome, next, replyMetadata, clock.instant());
      if (isFinal(stored.outcome()) && !(streams(action) && engine.definition().binding(action).readOnly())) {
        outcomes.put(requestId, stored);
      }
    } else if (!stored.action().equals(action) || !stored.argument().equals(payload)) {
      throw new CallException(
          ErrorCode.FAILED_PRECONDITION,
          "REQUEST_ID_REUSED",
          "request id " + requestId + " was used for another call; use one id per logical call",
          RetryAdvice.NEVER);
    } else if (recipient.windowBytes() > 0 && streams(action) && stored.outcome() instanceof TurnOutcome.Replied) {
      String message = "a streaming call with this request id has already committed,"
          + " and its messages are not stored; use a new request id to run the action again";
      throw new CallException(ErrorCode.FAILED_PRECONDITION, "MESSAGES_NOT_KEPT", message, RetryAdvice.NEVER);
    }
    if (how.fault() == Fault.AFTER_COMMIT) {
      throw TestEnvironment.outcomeUnknown(requestId);
    }
    Payload reply = reply(stored.outcome(), stored.metadata());
    recipient.replyMetadata(stored.metadata());
    return stored.next() == null ? reply : environment.chained(self, action, requestId, how.sent(), stored.next());
  }

  private boolean isExpired(Stored stored) {
    Duration age = Duration.between(stored.at(), clock.instant());
    return age.compareTo(OUTCOME_WINDOW) > 0 && age.compareTo(engine.settings().outcomes()) > 0;
  }

  private boolean streams(String action) {
    var binding = engine.definition().binding(action);
    return binding != null && binding.handler() instanceof StreamingAdapter;
  }

  /** Throws if the action is a streaming action, for callers that expect a single reply. */
  void rejectIfStreaming(String action) {
    if (streams(action)) {
      String message = action + " is a streaming action; read it with stream(...), or use tell. Nothing was run";
      throw new CallException(ErrorCode.INVALID_ARGUMENT, "INVALID_ARGUMENT", message, RetryAdvice.NEVER);
    }
  }

  /**
   * Returns whether the outcome is stored for retries with the same id. Retryable errors and calls that did not run are
   * not stored.
   */
  private static boolean isFinal(TurnOutcome outcome) {
    if (outcome instanceof TurnOutcome.Failed failed) {
      boolean lost = failed.error().getReason().equals(TurnRunner.CRASHED_HOST);
      return lost || failed.error().getFromActor() && failed.error().getRetry() != Retry.RETRY_SAFE;
    }
    return outcome instanceof TurnOutcome.Replied;
  }

  /** Removes a stored outcome, so that a one-way call can be retried with the same id. */
  void forget(String requestId) {
    outcomes.remove(requestId);
  }

  /** Returns the retry policy for one-way calls of an action. */
  RetryPolicy retry(String action) {
    ActorSettings.ActionSettings own = engine.settings().actions().get(action);
    return own == null || own.retry() == null ? RetryPolicy.DEFAULT : own.retry();
  }

  private TurnOutcome committed(String action, Payload payload, String requestId, TestCall how, Recipient recipient, Duration timeout) {
    next = null;
    replyMetadata = Map.of();
    if (how.fault() == Fault.CRASHED_HOST) {
      return runner.crashedHost(action);
    }
    int attempt = how.attempt();
    if (how.fault() == Fault.BEFORE_COMMIT) {
      run(turn(action, payload, requestId, attempt, how), how.cancelled(), Recipient.NONE, timeout);
      attempt++;
    }
    TurnOutcome ran = run(turn(action, payload, requestId, attempt, how), how.cancelled(), recipient, timeout);
    TurnOutcome outcome = environment.checkHops(self, action, ran);
    commit(outcome, payload, how);
    return outcome;
  }

  private void commit(TurnOutcome outcome, Payload argument, TestCall how) {
    if (outcome instanceof TurnOutcome.Replied replied) {
      revision++;
      exists = true;
      if (replied.state() != null) {
        state = replied.state();
      }
      if (replied.tags() != null) {
        tags = Map.copyOf(replied.tags());
      }
      if (replied.workflow() != null) {
        applySideEffects(replied, replied.workflow(), argument, how);
      }
    }
  }

  Payload readLog(Payload range) {
    return log.read(range, exists);
  }

  private void applySideEffects(TurnOutcome.Replied replied, Workflow workflow, Payload argument, TestCall how) {
    if (workflow.hasPipe()) {
      var pipe = workflow.getPipe();
      next = new NextCall(Wire.actorId(pipe.getTarget()), pipe.getAction(), replied.reply(), false);
    } else if (workflow.hasForward()) {
      var forward = workflow.getForward();
      next = new NextCall(Wire.actorId(forward.getTarget()), forward.getAction(), argument, true);
    }
    log.commit(workflow);
    checkpoints += workflow.getCheckpoint() ? 1 : 0;
    if (workflow.getDeactivate() || workflow.getDelete()) {
      deactivate();
    }
    if (workflow.getDelete()) {
      state = Payload.getDefaultInstance();
      tags = Map.of();
      exists = false;
    }
    environment.committed(self, workflow, Optional.ofNullable(how.principal()), namedTimers);
  }

  private Turn turn(String action, Payload payload, String requestId, int attempt, TestCall how) {
    var binding = engine.definition().binding(action);
    Turn.Builder turn =
        Turn.newBuilder()
            .setTurnId(++lastTurnId)
            .setAction(action)
            .setPayload(payload)
            .setRequestId(requestId)
            .setCreatedAtMs(clock.millis())
            .setAttempt(attempt)
            .putAllMetadata(how.sent())
            .setRevision(revision + 1)
            .setReadOnly(binding != null && binding.readOnly());
    if (how.caller() != null) {
      turn.setCaller(Wire.actorId(how.caller(), Wire.DEFAULT_SYSTEM));
    }
    return turn.build();
  }

  private TurnOutcome run(Turn turn, boolean cancelled, Recipient recipient, Duration timeout) {
    TurnRunner.Ended ended = runner.run(turn, new TurnRunner.Before(state, tags, activations), cancelled, recipient, timeout);
    replyMetadata = ended.replyMetadata();
    return namedTimers.withinLimit(log.checked(ended.outcome()));
  }

  private static Payload reply(TurnOutcome outcome, Map<String, String> metadata) {
    if (outcome instanceof TurnOutcome.Replied replied) {
      return replied.reply();
    }
    if (outcome instanceof TurnOutcome.Failed failed) {
      CallException error = Wire.exception(failed.error()).initReplyMetadata(metadata);
      if (failed.cause() != null && !(failed.cause() instanceof CallException)) {
        error.initCause(failed.cause());
      }
      throw error;
    }
    throw new CallException(ErrorCode.CANCELLED, "CANCELLED", "the turn was cancelled", RetryAdvice.NEVER);
  }

  void activate() {
    if (active) {
      return;
    }
    activations++;
    for (String name : InitAction.NAMES) {
      if (engine.definition().binding(name) != null) {
        String requestId = RequestIds.next(clock.millis());
        Turn turn = turn(name, Payload.getDefaultInstance(), requestId, 1, TestCall.plain());
        TurnOutcome outcome = run(turn, false, Recipient.NONE, TurnRunner.NO_TIMEOUT);
        commit(outcome, Payload.getDefaultInstance(), TestCall.plain());
        initialised(outcome);
        break;
      }
    }
    active = true;
    for (ActorSettings.Timer timer : engine.settings().timers()) {
      timers.put(timer.action(), clock.instant().plus(timer.interval()));
    }
  }

  private void initialised(TurnOutcome outcome) {
    if (outcome instanceof TurnOutcome.Failed failed) {
      if (!failed.error().getFromActor()) {
        throw Wire.exception(failed.error());
      }
      CallException error =
          new CallException(
              ErrorCode.UNAVAILABLE,
              "INIT_FAILED",
              self + " failed to initialize: " + failed.error().getMessage(),
              RetryAdvice.SAFE);
      error.initCause(failed.cause());
      throw error;
    }
  }

  void deactivate() {
    active = false;
    timers.clear();
  }

  void restart() {
    deactivate();
    activate();
  }

  /** Returns when the actor's idle timeout expires, or null if the actor is inactive or never deactivated. */
  private Instant idleAt() {
    boolean stays = engine.definition().kind() == Kind.NAMED && !engine.settings().timers().isEmpty();
    if (!active || stays) {
      return null;
    }
    Duration set = engine.definition().idleTimeout();
    return lastCall.plus(set.isZero() ? TestEnvironment.IDLE_TIMEOUT_DEFAULT : set);
  }

  /** Returns the time of the next interval timer or idle timeout, or null if there is none. */
  Instant nextEvent() {
    Instant first = idleAt();
    for (Instant due : timers.values()) {
      first = first == null || due.isBefore(first) ? due : first;
    }
    return first;
  }

  void deactivateIfIdle() {
    Instant idle = idleAt();
    if (idle != null && !idle.isAfter(clock.instant())) {
      deactivate();
    }
  }

  /** Runs the interval timers that are due. They do not reset the idle timeout. */
  void fireTimers() {
    for (ActorSettings.Timer timer : engine.settings().timers()) {
      Instant due = timers.get(timer.action());
      if (due == null || due.isAfter(clock.instant())) {
        continue;
      }
      timers.put(timer.action(), clock.instant().plus(timer.interval()));
      TestCall how = TestCall.plain().withMetadata(Map.of(TimerRules.TIMER_ENTRY, timer.action()));
      Payload none = Payload.getDefaultInstance();
      String requestId = RequestIds.next(clock.millis());
      try {
        answer(timer.action(), none, requestId, how, false, Recipient.NONE, TurnRunner.NO_TIMEOUT);
      } catch (CallException e) {
        Effect effect = new Effect(self, timer.action(), none, requestId, due, how.metadata(), self);
        environment.undelivered.add(new Undelivered(effect, e));
      }
    }
  }

  /** Returns the actions that currently receive the messages of a channel. */
  List<String> subscribedActions(String channel) {
    List<String> actions = new ArrayList<>();
    for (ActorSettings.Subscribed subscribed : engine.settings().subscriptions()) {
      boolean named = engine.definition().kind() == Kind.NAMED;
      boolean every =
          subscribed.deliver() == Deliver.EVERY || subscribed.deliver() == Deliver.DEFAULT && named;
      if (subscribed.channel().equals(channel) && (every ? named || exists : active)) {
        actions.add(subscribed.action());
      }
    }
    return actions;
  }

  ActorId self() {
    return self;
  }

  // === accessors ===

  TurnEngine<?, S> engine() {
    return engine;
  }

  /** Returns the committed state. */
  Payload state() {
    return state;
  }

  void state(Payload bytes) {
    state = bytes;
  }

  Map<String, String> tags() {
    return tags;
  }

  int activations() {
    return activations;
  }

  boolean isActive() {
    return active;
  }

  NextCall next() {
    return next;
  }

  int checkpoints() {
    return checkpoints;
  }
}
