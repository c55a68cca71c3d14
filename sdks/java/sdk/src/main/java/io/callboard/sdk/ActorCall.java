package io.callboard.sdk;

import java.util.Map;
import java.util.Objects;

/**
 * The description of a call that is made later, for example by {@link Context#tell} or a schedule. Create one with
 * {@code actor.action(ADD).with(argument)}. A call made from a turn carries the turn's trace context in addition to its
 * own metadata.
 *
 * @param target the actor to call
 * @param action the action to call
 * @param argument the argument; null if the action takes none
 * @param metadata key-value pairs that are sent with the call
 * @param <I> the type of the argument
 * @param <O> the type of the reply
 */
public record ActorCall<I, O>(ActorId target, Action<I, O> action, I argument, Map<String, String> metadata) {
  /** Checks for nulls and copies the metadata. */
  public ActorCall {
    Objects.requireNonNull(target, "target");
    Objects.requireNonNull(action, "action");
    metadata = Map.copyOf(metadata);
  }

  /**
   * Returns a copy of this call with the given metadata.
   *
   * @param metadata the key-value pairs, at most 64 entries and 8 KiB in total
   * @return the modified copy
   */
  public ActorCall<I, O> withMetadata(Map<String, String> metadata) {
    return new ActorCall<>(target, action, argument, metadata);
  }
}
