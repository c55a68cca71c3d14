package io.callboard.sdk.internal;

import io.callboard.host.v1.Broadcast;
import io.callboard.host.v1.Effect;
import io.callboard.host.v1.NextCall;
import io.callboard.host.v1.TimerChange;
import io.callboard.host.v1.Workflow;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorCall;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Channel;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Reply;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.Map;

/** Collects the side effects of one turn, in the order in which the action requested them. */
final class TurnOutputs {
  /** The maximum total number of tells, broadcasts and timer changes in one turn. */
  static final int OUTPUTS_MAX = 1_024;

  private final TurnInput input;
  /** The turn's span, or null if the program does not use tracing. */
  private final Telemetry.TurnSpan span;
  private final TimerRules timers;
  /** The turn's side effects. The builder is created lazily, because most turns have no side effects. */
  private Workflow.Builder workflow;

  TurnOutputs(TurnInput input, Telemetry.TurnSpan span, TimerRules timers) {
    this.input = input;
    this.span = span;
    this.timers = timers;
  }

  void tell(ActorCall<?, ?> call, Duration delay, Instant at) {
    Effect.Builder effect = effect(call, delay, at).setTarget(Wire.actorId(call.target(), input.self().system()));
    workflowBuilder().addEffects(effect);
  }

  void setTimer(String name, ActorCall<?, ?> call, Duration delay, Instant at) {
    timers.checkCall(name, input.self(), call);
    Effect.Builder effect = effect(call, delay, at);
    workflowBuilder().addTimers(TimerChange.newBuilder().setName(name).setCall(effect));
  }

  void cancelTimer(String name) {
    timers.checkName(name);
    checkCapacity();
    workflowBuilder().addTimers(TimerChange.newBuilder().setName(name));
  }

  private Effect.Builder effect(ActorCall<?, ?> call, Duration delay, Instant at) {
    if (delay.isNegative()) {
      throw new IllegalArgumentException("a delay must not be negative, got " + delay);
    }
    checkCapacity();
    Effect.Builder effect =
        Effect.newBuilder()
            .setAction(call.action().name())
            .setDelayMs(delay.toMillis())
            .setDueAtMs(at == null ? 0 : at.toEpochMilli())
            .putAllMetadata(traced(call.metadata()));
    Payload payload = encoded(call);
    if (!payload.getContentType().isEmpty()) {
      effect.setPayload(payload);
    }
    return effect;
  }

  <T> void broadcast(Channel<T> channel, T message, Map<String, String> metadata) {
    checkCapacity();
    workflowBuilder().addBroadcasts(
        Broadcast.newBuilder()
            .setChannel(channel.name())
            .setPayload(InvalidValueException.encode(channel.codec(), message, "message"))
            .putAllMetadata(traced(metadata)));
  }

  void appendLog(Payload entry) {
    workflowBuilder().addLog(entry.getContentType().isEmpty() ? JsonValues.payload("null") : entry);
  }

  void checkpoint() {
    workflowBuilder().setCheckpoint(true);
  }

  void deactivate() {
    workflowBuilder().setDeactivate(true);
  }

  void delete() {
    workflowBuilder().setDelete(true);
  }

  /** Records a pipe or forward. Returns the next actor's argument for a pipe, and an empty payload for a forward. */
  Payload next(Reply.Next<?> next, Action<?, ?> running) {
    NextCall.Builder call =
        NextCall.newBuilder()
            .setTarget(Wire.actorId(next.call().target(), input.self().system()))
            .setAction(next.call().action().name());
    if (next.forwards()) {
      checkSameInput(next.call().action(), running);
      workflowBuilder().setForward(call);
      return Payload.getDefaultInstance();
    }
    workflowBuilder().setPipe(call);
    return encoded(next.call());
  }

  private static <I> Payload encoded(ActorCall<I, ?> call) {
    return InvalidValueException.encode(call.action().input(), call.argument(), "argument");
  }

  private static void checkSameInput(Action<?, ?> next, Action<?, ?> running) {
    if (!next.input().typeName().equals(running.input().typeName())) {
      throw new IllegalArgumentException(
          running.name() + " cannot forward to " + next.name() + ", which takes a different argument type ("
              + named(running) + " and " + named(next) + "); use pipe with an argument of the right type");
    }
  }

  private static String named(Action<?, ?> action) {
    return action.input().typeName().isEmpty() ? "JSON" : action.input().typeName();
  }

  /** Returns a snapshot of the side effects for {@link #reset}. */
  Workflow.Builder copy() {
    return workflow == null ? null : workflow.clone();
  }

  /** Restores a snapshot, discarding the side effects that were added after it. */
  void reset(Workflow.Builder copy) {
    workflow = copy;
  }

  /** Returns the side effects, or null if there are none. */
  Workflow build() {
    return workflow == null ? null : workflow.build();
  }

  private Workflow.Builder workflowBuilder() {
    if (workflow == null) {
      workflow = Workflow.newBuilder();
    }
    return workflow;
  }

  private void checkCapacity() {
    if (workflow != null
        && workflow.getEffectsCount() + workflow.getBroadcastsCount() + workflow.getTimersCount() >= OUTPUTS_MAX) {
      throw new CallException(
          ErrorCode.INVALID_ARGUMENT,
          "INVALID_ARGUMENT",
          "a turn may have at most " + OUTPUTS_MAX + " effects and broadcasts, including timer changes; a retry fails the same"
              + " way, so split the work across several turns",
          RetryAdvice.NEVER);
    }
  }

  /** Adds the turn's trace context to the metadata, so that a trace follows a call from actor to actor. */
  Map<String, String> traced(Map<String, String> own) {
    Map<String, String> current = span == null ? Map.of() : span.entries();
    Map<String, String> turn = current.isEmpty() ? input.turn().getMetadataMap() : current;
    if (!turn.containsKey("traceparent") && !turn.containsKey("tracestate")) {
      return own;
    }
    Map<String, String> all = new HashMap<>();
    for (String key : new String[] {"traceparent", "tracestate"}) {
      if (turn.containsKey(key)) {
        all.put(key, turn.get(key));
      }
    }
    all.putAll(own);
    return all;
  }
}
