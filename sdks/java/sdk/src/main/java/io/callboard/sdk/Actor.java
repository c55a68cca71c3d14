package io.callboard.sdk;

/**
 * An actor implementation that a host can run. Classes generated from a proto service implement
 * this interface, and so does {@link JsonActor}.
 *
 * <p>You give the host a supplier, such as {@code Counter::new}. The host calls the supplier for
 * each turn, so instance fields do not persist between turns. Keep persistent data in the actor's
 * state. Pass dependencies to the constructor, as in {@code () -> new Counter(database)}.
 *
 * @param <S> the type of the actor's state
 */
public interface Actor<S> {
  /**
   * Returns the definition of the actor type: its name, settings and actions.
   *
   * @return the definition, which must be the same on every call
   */
  ActorDefinition<?, S> definition();

  /**
   * Returns the optional settings of the actor type, such as timers, channel subscriptions, pool size and history.
   *
   * @return the settings, which must be the same on every call; {@link ActorSettings#NONE} by default
   */
  default ActorSettings settings() {
    return ActorSettings.NONE;
  }
}
