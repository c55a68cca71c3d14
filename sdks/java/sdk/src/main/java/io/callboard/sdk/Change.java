package io.callboard.sdk;

/**
 * A committed change of a source actor, which is the argument of a projection's action.
 *
 * @param source the actor that changed
 * @param revision the source's revision after the change
 * @param action the source's action; {@code $project} for an actor that existed before the source was added
 * @param before the earlier state; null if the source is new to the receiving actor
 * @param after the new state; null if the source was deleted, or now belongs to another receiving actor
 * @param <S> the type of the source's state
 */
public record Change<S>(SourceId source, long revision, String action, S before, S after) {
  /**
   * Identifies an actor in the projection's system.
   *
   * @param type the actor type
   * @param key the actor's key
   */
  public record SourceId(String type, String key) {}

  /**
   * Creates an action that receives changes.
   *
   * @param name the action's name
   * @param state the class of the source's state, or of the fields that the {@link Source} includes
   * @param <S> the type of the source's state
   * @return the action
   */
  public static <S> Action<Change<S>, Void> action(String name, Class<S> state) {
    return new Action<>(name, Codecs.generic(Change.class, state), Codecs.json(Void.class));
  }
}
