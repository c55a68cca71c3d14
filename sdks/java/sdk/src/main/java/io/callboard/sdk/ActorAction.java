package io.callboard.sdk;

import java.util.Map;
import java.util.Objects;

/**
 * An action of a specific actor. Pass it to {@link Context#forward}, or add an argument with {@link #with} and pass the
 * result to {@link Context#tell}, {@link Context#pipe} or {@link Schedules}.
 *
 * @param target the actor to call
 * @param action the action to call
 * @param <I> the type of the argument
 * @param <O> the type of the reply
 */
public record ActorAction<I, O>(ActorId target, Action<I, O> action) {
  /** Checks that nothing is null. */
  public ActorAction {
    Objects.requireNonNull(target, "target");
    Objects.requireNonNull(action, "action");
  }

  /**
   * Describes a call of this action with an argument. Does not make the call.
   *
   * @param argument the argument
   * @return the description of the call
   */
  public ActorCall<I, O> with(I argument) {
    return new ActorCall<>(target, action, argument, Map.of());
  }
}
