package io.callboard.sdk.testkit;

import io.callboard.sdk.Action;
import io.callboard.type.v1.Payload;
import java.time.Instant;

/**
 * A named timer that has not fired yet.
 *
 * @param name the timer's name
 * @param action the name of the action that the timer calls
 * @param argument the encoded argument; see {@link #argument(Action)}
 * @param at the due time
 */
public record PendingTimer(String name, String action, Payload argument, Instant at) {
  /**
   * Decodes the argument.
   *
   * @param action the action that the timer calls
   * @param <I> the type of the argument
   * @return the argument
   */
  public <I> I argument(Action<I, ?> action) {
    return action.input().decode(argument);
  }
}
