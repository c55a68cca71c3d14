package io.callboard.sdk;

import java.util.Objects;

/**
 * Identifies an actor.
 *
 * @param system the system that the actor belongs to. If the system is empty, the client or host uses its configured
 *     system
 * @param type the actor type, for example {@code "Counter"}
 * @param key the key that identifies the actor within its type
 */
public record ActorId(String system, String type, String key) {
  /** Checks that nothing is null. The server validates names and keys. */
  public ActorId {
    Objects.requireNonNull(system, "the system is null; use ActorId.of(type, key) for the system of the client or host");
    Objects.requireNonNull(type, "the actor type is null");
    Objects.requireNonNull(key, () -> "the key of a " + type + " is null; specify the key of the actor");
  }

  /**
   * Returns the id of the single actor of a NAMED type, or of any instance of a POOLED type.
   *
   * @param type the actor type
   * @return the id, without a key
   */
  public static ActorId of(String type) {
    return new ActorId("", type, "");
  }

  /**
   * Binds an action to this actor, to describe a call that is made later.
   *
   * @param action the action
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the bound action
   */
  public <I, O> ActorAction<I, O> action(Action<I, O> action) {
    return new ActorAction<>(this, action);
  }

  /**
   * Returns an actor id without a system. A client or host fills in its own system.
   *
   * @param type the actor type
   * @param key the key that identifies the actor within its type
   * @return the id
   */
  public static ActorId of(String type, String key) {
    return new ActorId("", type, key);
  }

  /** Returns {@code Type/key}, or {@code system:Type/key} if the id has a system. */
  @Override
  public String toString() {
    return system.isEmpty() ? type + "/" + key : system + ":" + type + "/" + key;
  }
}
