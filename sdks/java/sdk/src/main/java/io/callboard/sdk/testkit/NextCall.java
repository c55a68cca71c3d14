package io.callboard.sdk.testkit;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.type.v1.Payload;

/**
 * The call to which a turn piped or forwarded its reply.
 *
 * @param target the next actor
 * @param action the name of the action
 * @param argument the encoded argument
 * @param forwards true for a forward, which passes on the turn's own argument
 */
public record NextCall(ActorId target, String action, Payload argument, boolean forwards) {
  /**
   * Decodes the argument.
   *
   * @param action the action that was called
   * @param <I> the type of the argument
   * @return the argument
   */
  public <I> I argument(Action<I, ?> action) {
    return action.input().decode(argument);
  }
}
