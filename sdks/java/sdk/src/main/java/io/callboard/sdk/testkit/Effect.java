package io.callboard.sdk.testkit;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.Map;

/**
 * A call that an actor made in a turn, either one-way or awaited.
 *
 * @param target the actor that was called
 * @param action the name of the action
 * @param argument the encoded argument; see {@link #argument(Action)}
 * @param requestId the call's request id
 * @param due the time at which the call is due
 * @param metadata key-value pairs that are sent with the call
 * @param source the actor that made the call
 */
public record Effect(
    ActorId target,
    String action,
    Payload argument,
    String requestId,
    Instant due,
    Map<String, String> metadata,
    ActorId source) {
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

  /** Returns the target and the action. */
  @Override
  public String toString() {
    return target.type() + "/" + target.key() + " " + action;
  }
}
