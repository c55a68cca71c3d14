package io.callboard.sdk;

import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.function.UnaryOperator;

/**
 * The context of a turn that may change the actor. Changes are committed together with the reply when the action
 * returns normally, and discarded when it throws.
 *
 * @param <S> the type of the actor's state
 */
public interface Context<S> extends ReadContext<S> {
  /**
   * Replaces the state.
   *
   * @param state the new state, not null
   */
  void setState(S state);

  /**
   * Replaces the state with the result of a function.
   *
   * @param change computes the new state from the current one
   * @return the new state
   */
  default S update(UnaryOperator<S> change) {
    S next = change.apply(state());
    setState(next);
    return next;
  }

  /**
   * Sets a tag. Actors can be listed by tag with {@link ActorQuery#withTag}.
   *
   * @param name the name of the tag
   * @param value the value of the tag
   */
  void setTag(String name, String value);

  /**
   * Removes a tag if it is set.
   *
   * @param name the name of the tag
   */
  void removeTag(String name);

  /**
   * Makes a one-way call after the turn has committed. If the action throws, the call is not made.
   *
   * @param call the call, for example {@code audit.action(AuditDef.NOTE).with(note)}
   */
  void tell(ActorCall<?, ?> call);

  /**
   * Makes a one-way call after a delay, if the turn commits.
   *
   * @param call the call
   * @param delay the delay, counted from the commit
   */
  void tell(ActorCall<?, ?> call, Duration delay);

  /**
   * Makes a one-way call at a point in time, if the turn commits.
   *
   * @param call the call
   * @param at the due time; if it is in the past, the call is made immediately
   */
  void tell(ActorCall<?, ?> call, Instant at);

  /**
   * Sets a named timer, which calls an action of this actor once. The timer replaces any timer with the same name, and
   * is committed with the turn. Only durable types support named timers, up to 1,024 per actor.
   *
   * @param name the timer's name: 1 to 128 bytes without control characters
   * @param call a call to this actor, for example {@code context.self().action(CLOSE).with(null)}; the action must not
   *     be read-only
   * @param delay the delay, counted from the commit
   */
  default void setTimer(String name, ActorCall<?, ?> call, Duration delay) {
    throw new UnsupportedOperationException("this context does not support timers");
  }

  /**
   * Sets a named timer for a point in time; see {@link #setTimer(String, ActorCall, Duration)}.
   *
   * @param name the timer's name
   * @param call a call to this actor
   * @param at the due time; if it is in the past, the call is made immediately
   */
  default void setTimer(String name, ActorCall<?, ?> call, Instant at) {
    throw new UnsupportedOperationException("this context does not support timers");
  }

  /**
   * Cancels a named timer when this turn commits. The timer then does not fire, even if it is
   * already due. Does nothing if there is no such timer.
   *
   * @param name the timer's name
   */
  default void cancelTimer(String name) {
    throw new UnsupportedOperationException("this context does not support timers");
  }

  /**
   * Publishes a message to a channel after the turn has committed.
   *
   * @param channel the channel
   * @param message the message
   * @param metadata key-value pairs that subscribers receive with the message
   * @param <T> the type of the message
   */
  <T> void broadcast(Channel<T> channel, T message, Map<String, String> metadata);

  /**
   * Publishes a message to a channel after the turn has committed.
   *
   * @param channel the channel
   * @param message the message
   * @param <T> the type of the message
   */
  default <T> void broadcast(Channel<T> channel, T message) {
    broadcast(channel, message, Map.of());
  }

  /**
   * Delegates the reply to another actor, which is called with the given argument. The original caller receives the
   * other actor's reply. The call is made only if the action returns this method's result, as in
   * {@code return context.pipe(call)}.
   *
   * @param call the call to the next actor
   * @param <T> the type of the reply
   * @return the reply for the action to return
   */
  default <T> Reply<T> pipe(ActorCall<?, T> call) {
    return Reply.pipe(call);
  }

  /**
   * Delegates the reply to another actor, which is called with this action's original argument. The
   * call is made only if the action returns this method's result, as in {@code return context.forward(action)}.
   *
   * @param action the next actor's action, which must take the same argument type
   * @param <T> the type of the reply
   * @return the reply for the action to return
   */
  default <T> Reply<T> forward(ActorAction<?, T> action) {
    return Reply.forward(action);
  }

  /**
   * Appends an entry to a durable actor's log when the turn commits. A subtype of a sealed type is written with its
   * name, so that it can be read as the sealed type. For a generic type, such as a list of records, pass a codec.
   *
   * @param entry a JSON value or a protobuf message
   */
  default void appendLog(Object entry) {
    appendLog(LogCodecs.of(entry), entry);
  }

  /**
   * Appends an entry with a custom codec.
   *
   * @param codec the codec
   * @param entry the entry
   * @param <T> the type of the entry
   */
  default <T> void appendLog(Codec<T> codec, T entry) {
    throw new UnsupportedOperationException("this context does not support logs");
  }

  /** Opens a writer for this turn's part of a resumable stream. The stream ends when the turn commits. */
  default <V> StreamWriter<V> writeStream(StreamType<V> type, String key) {
    return writeStream(type, key, true);
  }

  /** Opens a writer for this turn's part of a resumable stream. If {@code end} is false, the stream stays open. */
  default <V> StreamWriter<V> writeStream(StreamType<V> type, String key, boolean end) {
    throw new UnsupportedOperationException("this context does not support resumable streams");
  }

  /** Saves the state of a snapshot actor with this turn, without waiting for the snapshot interval. */
  void checkpoint();

  /** Removes the actor from memory once this turn has committed and no other calls are waiting. */
  void deactivate();

  /**
   * Deletes the actor's state, tags, log and history when this turn commits. The reply and the turn's side effects are still
   * delivered. The next call starts from the initial state.
   */
  default void delete() {
    throw new UnsupportedOperationException("this context cannot delete its actor");
  }
}
