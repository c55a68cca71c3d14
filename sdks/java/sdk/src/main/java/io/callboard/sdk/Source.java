package io.callboard.sdk;

import java.util.List;
import java.util.Objects;

/**
 * A durable type whose committed changes a projection receives. Each {@code with} method returns a modified copy.
 *
 * @param type the source type
 * @param action the projection's action that receives the changes; the node makes it internal
 * @param key the field whose value is the receiving actor's key; empty for the source's own key
 * @param fields the top-level fields that a change includes; empty for all
 * @param sourceActions if not empty, the projection receives every successful turn of these actions and nothing else
 * @param stateOnly whether the action takes the source's new state instead of a {@link Change}
 */
public record Source(String type, String action, String key, List<String> fields, List<String> sourceActions, boolean stateOnly) {
  /** Checks that nothing is null, and copies the lists. */
  public Source {
    Objects.requireNonNull(type, "type");
    Objects.requireNonNull(action, "action");
    Objects.requireNonNull(key, "key");
    fields = List.copyOf(fields);
    sourceActions = List.copyOf(sourceActions);
  }

  /**
   * Creates a source that sends every change to the projection's actor with the same key.
   *
   * @param type the source type
   * @param action the receiving action; see {@link Change#action(String, Class)}
   * @return the source
   */
  public static Source of(String type, Action<?, ?> action) {
    return new Source(type, action.name(), "", List.of(), List.of(), false);
  }

  /**
   * Selects the receiving actor by a field of the source's state.
   *
   * @param field the field's path, such as {@code customer.id}
   * @return the modified source
   */
  public Source withKey(String field) {
    return new Source(type, action, field, fields, sourceActions, stateOnly);
  }

  /**
   * Includes only some fields. No change is sent if these fields and the key keep their values.
   *
   * @param names the top-level fields
   * @return the modified source
   */
  public Source withFields(String... names) {
    return new Source(type, action, key, List.of(names), sourceActions, stateOnly);
  }

  /**
   * Sends only future turns of some actions.
   *
   * @param names the names of the source's actions
   * @return the modified source
   */
  public Source withSourceActions(String... names) {
    return new Source(type, action, key, fields, List.of(names), stateOnly);
  }

  /**
   * Sends the new state instead of a change. Deletions are then not sent.
   *
   * @return the modified source
   */
  public Source withStateOnly() {
    return new Source(type, action, key, fields, sourceActions, true);
  }
}
