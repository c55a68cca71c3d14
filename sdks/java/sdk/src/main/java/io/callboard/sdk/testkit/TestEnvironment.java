package io.callboard.sdk.testkit;

import io.callboard.host.v1.Broadcast;
import io.callboard.host.v1.TimerChange;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.Workflow;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Kind;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.RetryPolicy;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.Principals;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.StreamWriters;
import io.callboard.sdk.internal.TimerRules;
import io.callboard.sdk.internal.TurnCallSender;
import io.callboard.sdk.internal.TurnCalls;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.testkit.DeliveryQueues.Delivery;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.stream.Stream;

/** The environment that the actors of one test share: the clock, the actors and their pending side effects. */
final class TestEnvironment {
  /** The maximum number of immediate attempts of a delivery. */
  private static final int ATTEMPTS_MAX = 10;
  private static final Set<String> NOT_RUN = Set.of("UNKNOWN_ACTION", "INVALID_ARGUMENT_PAYLOAD");
  private static final int PAUSE_DOUBLED_MAX = 20;
  /** The maximum number of deliveries at one instant. More deliveries indicate an infinite loop of tells. */
  private static final int DELIVERIES_MAX = 100_000;

  /** The idle timeout of an actor type that does not set one. */
  static final Duration IDLE_TIMEOUT_DEFAULT = Duration.ofSeconds(60);

  final Clock clock = new Clock(this);
  final Stubs stubs = new Stubs();
  final List<Effect> calls = new ArrayList<>();
  final List<Effect> effects = new ArrayList<>();
  final List<Said> broadcasts = new ArrayList<>();
  final List<Undelivered> undelivered = new ArrayList<>();
  Function<Effect, Fault> faults = effect -> Fault.NONE;

  private final Map<String, TurnEngine<?, ?>> types = new HashMap<>();
  private final Map<ActorId, SimulatedActor<?>> actors = new LinkedHashMap<>();
  private final DeliveryQueues queues = new DeliveryQueues();
  private boolean delivering;
  /** The number of turns that are waiting for a nested call. */
  private int waitingTurns;
  /** The actors and actions that have piped or forwarded the current call. */
  private List<String> hops = List.of();

  // === actors ===

  void add(TurnEngine<?, ?> engine) {
    NodeLimits.checkType(engine);
    types.put(engine.definition().name(), engine);
  }

  <S> SimulatedActor<S> put(SimulatedActor<S> actor) {
    actors.put(actor.self(), actor);
    return actor;
  }

  /** Returns the actor with this id, or null if its type was not added to the test kit. */
  SimulatedActor<?> actor(ActorId id) {
    ActorId full = resolved(id);
    SimulatedActor<?> found = actors.get(full);
    TurnEngine<?, ?> engine = types.get(id.type());
    return found != null || engine == null ? found : put(new SimulatedActor<>(this, engine, full));
  }

  /** Completes an id by filling in the default system and, for a named actor, the key. */
  private ActorId resolved(ActorId id) {
    TurnEngine<?, ?> engine = types.get(id.type());
    boolean named = engine != null && engine.definition().kind() == Kind.NAMED && id.key().isEmpty();
    ActorId full = new ActorId(id.system().isEmpty() ? Wire.DEFAULT_SYSTEM : id.system(), id.type(), id.key());
    return named && !actors.containsKey(full) ? new ActorId(full.system(), id.type(), id.type()) : full;
  }

  private boolean answers(Effect effect) {
    return stubs.has(effect) || actor(effect.target()) != null;
  }

  // === calls ===

  /** Handles a call that a turn makes and awaits. */
  CompletableFuture<Payload> called(ActorId source, Turn turn, TurnCallSender.TurnCallOut call, int earlierCalls) {
    String own = call.requestId().isEmpty() ? turn.getRequestId() + "/" + call.index() : call.requestId();
    Map<String, String> metadata = Principals.with(call.metadata(), Principals.of(turn.getMetadataMap()));
    Effect effect =
        new Effect(call.target(), call.action(), call.argument(), own, clock.instant(), metadata, source);
    List<String> outer = hops;
    hops = List.of();
    waitingTurns++;
    try {
      NodeLimits.ensure(earlierCalls < NodeLimits.TURN_CALLS_MAX, "a turn may make at most " + NodeLimits.TURN_CALLS_MAX + " calls; split the work");
      if (StreamWriters.isWrite(call)) {
        throw stubs.needsNode(effect);
      }
      if (call.action().equals(JsonMessages.LOG)) {
        return CompletableFuture.completedFuture(readLog(call.target(), call.argument()));
      }
      if (call.index() >= TurnCalls.READ_INDEX_FIRST) {
        calls.add(effect);
        return CompletableFuture.completedFuture(stubs.answerQuery(effect));
      }
      NodeLimits.checkAction(call.action());
      NodeLimits.checkCall(call.target(), call.argument(), call.metadata(), call.requestId());
      calls.add(effect);
      if (waitingTurns > NodeLimits.CHAIN_MAX) {
        String message = "a chain of calls may have at most " + NodeLimits.CHAIN_MAX + " waiting actors; use tell";
        throw new CallException(ErrorCode.FAILED_PRECONDITION, "CALL_CYCLE", message, RetryAdvice.NEVER);
      }
      if (!stubs.has(effect) && answers(effect)) {
        actor(effect.target()).rejectIfStreaming(effect.action());
      }
      return CompletableFuture.completedFuture(answer(effect, 1, call.timeout()));
    } catch (Exception | AssertionError e) {
      return CompletableFuture.failedFuture(e);
    } finally {
      waitingTurns--;
      hops = outer;
    }
  }

  Payload readLog(ActorId target, Payload range) {
    SimulatedActor<?> actor = actor(target);
    if (actor == null) {
      throw new IllegalArgumentException("the log of " + target + " cannot be read, because its type was not added to the test kit");
    }
    return actor.readLog(range);
  }

  private Payload answer(Effect effect, int attempt, Duration timeout) throws Exception {
    Fault fault = faults.apply(effect);
    SimulatedActor<?> actor = stubs.has(effect) ? null : actor(effect.target());
    if (actor != null) {
      return actor.answer(effect, fault, attempt, timeout);
    }
    Payload reply = stubs.answer(effect);
    if (fault == Fault.AFTER_COMMIT) {
      throw outcomeUnknown(effect.requestId());
    }
    return reply;
  }

  static CallException outcomeUnknown(String requestId) {
    return new CallException(
        ErrorCode.UNAVAILABLE,
        "OUTCOME_UNKNOWN",
        "the call may have run; call again with request id " + requestId,
        RetryAdvice.SAME_ID);
  }

  /** Returns the outcome, or a failure if the turn's pipe or forward forms a cycle or exceeds the hop limit. */
  TurnOutcome checkHops(ActorId self, String action, TurnOutcome outcome) {
    Workflow workflow = outcome instanceof TurnOutcome.Replied replied ? replied.workflow() : null;
    if (workflow == null || !workflow.hasPipe() && !workflow.hasForward()) {
      return outcome;
    }
    var next = workflow.hasPipe() ? workflow.getPipe() : workflow.getForward();
    String hop = Wire.actorId(next.getTarget()) + " " + next.getAction();
    if (hopsWith(self, action).contains(hop)) {
      return discarded("CALL_CYCLE", hop + " was already visited by this chain of pipes and forwards");
    }
    return hops.size() < NodeLimits.HOPS_MAX ? outcome : discarded("CHAIN_TOO_LONG", "more than " + hops.size() + " pipes and forwards");
  }

  private static TurnOutcome discarded(String reason, String why) {
    return new TurnOutcome.Failed(Wire.refusal(ErrorCode.FAILED_PRECONDITION, reason, why + "; the turn was discarded"), null);
  }

  private List<String> hopsWith(ActorId actor, String action) {
    return Stream.concat(hops.stream(), Stream.of(actor + " " + action)).toList();
  }

  /**
   * Follows a pipe or forward and returns the final reply. Returns an empty payload if the test has no actor or stub
   * for the target.
   */
  Payload chained(ActorId source, String action, String requestId, Map<String, String> metadata, NextCall next) {
    Effect effect =
        new Effect(
            next.target(), next.action(), next.argument(), requestId + "/next", clock.instant(), metadata, source);
    if (!answers(effect)) {
      return Payload.getDefaultInstance();
    }
    List<String> outer = hops;
    hops = hopsWith(source, action);
    try {
      return answer(effect, 1, TurnRunner.DEFAULT);
    } catch (RuntimeException e) {
      throw e;
    } catch (Exception e) {
      throw new AssertionError(effect + " failed", e);
    } finally {
      hops = outer;
    }
  }

  // === side effects ===

  void committed(ActorId source, Workflow workflow, Optional<String> principal, NamedTimers timers) {
    for (io.callboard.host.v1.Effect oneWay : workflow.getEffectsList()) {
      later(effect(source, Wire.actorId(oneWay.getTarget()), oneWay, principal), true);
    }
    var own = new DeliveryQueues.Key(source, resolved(source));
    for (TimerChange change : workflow.getTimersList()) {
      if (change.hasCall()) {
        var named = change.getCall().toBuilder().putMetadata(TimerRules.TIMER_ENTRY, change.getName()).build();
        Effect call = effect(source, source, named, principal);
        timers.set(call);
        queues.add(new Delivery(call, own, timers), clock.instant());
      } else {
        timers.cancel(change.getName());
      }
    }
    if (workflow.getDelete()) {
      timers.cancelAll();
    }
    queues.unblockIfCancelled(own);
    for (Broadcast broadcast : workflow.getBroadcastsList()) {
      Map<String, String> metadata = Principals.with(broadcast.getMetadataMap(), principal);
      broadcasts.add(new Said(broadcast.getChannel(), broadcast.getPayload(), metadata, source));
      publish(source, broadcast.getChannel(), broadcast.getPayload(), metadata);
    }
  }

  private Effect effect(ActorId source, ActorId target, io.callboard.host.v1.Effect oneWay, Optional<String> principal) {
    Instant due = oneWay.getDueAtMs() == 0 ? clock.instant() : Instant.ofEpochMilli(oneWay.getDueAtMs());
    return new Effect(
        target,
        oneWay.getAction(),
        oneWay.getPayload(),
        RequestIds.next(clock.millis()),
        due.plusMillis(oneWay.getDelayMs()),
        Principals.with(oneWay.getMetadataMap(), principal),
        source);
  }

  private void later(Effect effect, boolean oneWay) {
    if (oneWay) {
      effects.add(effect);
    }
    if (answers(effect)) {
      var queue = oneWay ? new DeliveryQueues.Key(effect.source(), resolved(effect.target())) : null;
      queues.add(new Delivery(effect, queue, null), clock.instant());
    }
  }

  /** Queues a channel message for its subscribers. The source is null if the test published it. */
  void publish(ActorId source, String channel, Payload message, Map<String, String> metadata) {
    Map<String, String> all = new HashMap<>(metadata);
    all.put("callboard-channel", channel);
    for (SimulatedActor<?> actor : List.copyOf(actors.values())) {
      for (String action : actor.subscribedActions(channel)) {
        String id = RequestIds.next(clock.millis());
        later(new Effect(actor.self(), action, message, id, clock.instant(), all, source), false);
      }
    }
  }

  // === time ===

  /** Delivers the calls that are due. */
  void deliver() {
    if (delivering) {
      return;
    }
    delivering = true;
    try {
      for (int i = 0; i < DELIVERIES_MAX; i++) {
        Delivery next = queues.poll(clock.instant());
        if (next == null) {
          return;
        }
        if (!next.isCancelled() && deliver(next) && next.timers() != null) {
          next.timers().ended(next.effect());
        }
      }
    } finally {
      delivering = false;
    }
    throw new AssertionError("more than " + DELIVERIES_MAX + " deliveries at one instant: are actors sending tells to each other in an infinite loop?");
  }

  /**
   * Attempts a delivery until it has an outcome, as a node does. An application error counts as an outcome. Returns
   * false if a later retry was scheduled.
   */
  private boolean deliver(Delivery one) {
    CallException last = null;
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
      try {
        answer(one.effect(), one.attempt(), TurnRunner.NO_TIMEOUT);
        undelivered.removeIf(earlier -> earlier.effect() == one.effect());
        return true;
      } catch (CallException e) {
        last = e;
        if (e.fromActor() || e.retry() == RetryAdvice.NEVER) {
          break;
        }
      } catch (Exception e) {
        throw new AssertionError("the stub of " + one.effect() + " failed", e);
      }
    }
    undelivered.removeIf(earlier -> earlier.effect() == one.effect());
    undelivered.add(new Undelivered(one.effect(), last));
    return !tryLater(one, last);
  }

  /**
   * Schedules a retry if the error is retryable, such as a crash or a call that this version of the code cannot run.
   * Returns true if a retry was scheduled.
   */
  private boolean tryLater(Delivery one, CallException error) {
    SimulatedActor<?> actor = stubs.has(one.effect()) ? null : actor(one.effect().target());
    if (actor == null) {
      return false;
    }
    RetryPolicy policy = actor.retry(one.effect().action());
    boolean unreadable = !error.fromActor() && error.reason().equals("STATE_UNREADABLE");
    boolean again =
        error.fromActor()
            ? error.crashed() || error.retry() == RetryAdvice.SAFE || policy.reasons().contains(error.reason())
            : NOT_RUN.contains(error.reason());
    if (unreadable || again && one.attempt() < policy.attempts()) {
      actor.forget(one.effect().requestId());
      long doubled = policy.pause().toMillis() << Math.min(one.failures(), PAUSE_DOUBLED_MAX);
      long pauseMs = Math.max(error.retryAfter().toMillis(), Math.min(policy.maxPause().toMillis(), doubled));
      Instant due = clock.instant().plusMillis(pauseMs);
      // A node does not count an attempt for which the state could not be read.
      int attempt = one.attempt() + (unreadable ? 0 : 1);
      queues.retry(new Delivery(one.effect(), one.queue(), one.timers(), one.failures() + 1, attempt), due);
      return true;
    }
    return false;
  }

  void advance(Instant to) {
    deliver();
    for (Instant step = step(to); step != null; step = step(to)) {
      clock.set(step);
      deliver();
      for (SimulatedActor<?> actor : List.copyOf(actors.values())) {
        actor.fireTimers();
      }
      deliver();
      actors.values().forEach(SimulatedActor::deactivateIfIdle);
    }
    clock.set(to);
  }

  /** Returns the time of the next event, or null if no event is due at or before {@code to}. */
  private Instant step(Instant to) {
    Instant next = queues.nextDue();
    for (SimulatedActor<?> actor : actors.values()) {
      Instant own = actor.nextEvent();
      next = own != null && (next == null || own.isBefore(next)) ? own : next;
    }
    if (next == null || next.isAfter(to)) {
      return null;
    }
    return next.isBefore(clock.instant()) ? clock.instant() : next;
  }
}
