package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.TimerRules;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletionStage;

/**
 * The context of a turn, with read-only access to the actor. The context is also a {@link Caller}. Calls made through
 * the context get request ids that are derived from the turn, so the calls are not applied twice if the turn is
 * retried.
 *
 * <p>A context is valid until its turn ends.
 *
 * @param <S> the type of the actor's state
 */
public interface ReadContext<S> extends Caller {
  /**
   * Returns the id of the actor that the turn runs on.
   *
   * @return the id, including the system
   */
  ActorId self();

  /**
   * Returns the actor that made the call.
   *
   * @return the calling actor, or empty for calls from clients
   */
  Optional<ActorId> caller();

  /**
   * Returns the principal (the authenticated identity) of the original caller. If a client calls actor A and A calls
   * actor B, then B also sees the client's principal. For the directly calling actor, see {@link #caller}.
   *
   * @return a name such as {@code key:web}, {@code cert:CN} or {@code jwt:alice}, or empty if the principal is unknown
   */
  default Optional<String> principal() {
    return Optional.empty();
  }

  /**
   * Returns the key-value pairs that the caller sent with the call.
   *
   * @return an unmodifiable map, never null
   */
  Map<String, String> metadata();

  /**
   * Returns the name of the timer that made this call; see {@link Context#setTimer}.
   *
   * @return the name, or empty if the call is not from a named timer
   */
  default Optional<String> timer() {
    // Check the caller too, because anyone can send this metadata entry. A real timer's call comes
    // from the actor itself.
    return caller().filter(self()::equals).map(self -> metadata().get(TimerRules.TIMER_ENTRY));
  }

  /**
   * Sets a metadata entry that the caller receives with the reply or the error. The limit is 64 entries and 8 KiB in
   * total.
   *
   * @param name the name of the entry. Over HTTP, the entry becomes a header, or a trailer if the name starts with
   *     {@code trailer-}
   * @param value the value, which replaces any earlier value
   */
  default void setReplyMetadata(String name, String value) {
    throw new UnsupportedOperationException("this context does not support reply metadata");
  }

  /**
   * Returns the time at which the node will time out the turn.
   *
   * @return the deadline, by the clock of {@link #now}
   */
  Instant deadline();

  /**
   * Restarts the turn's timeout. Call it regularly from long-running actions. Frequent calls are fine, because at most
   * one heartbeat per second is sent.
   */
  default void heartbeat() {}

  /**
   * Returns the token that reports whether the turn was cancelled.
   *
   * @return the cancellation token
   */
  CancellationToken cancellation();

  /**
   * Returns the request id of the call, which stays the same across retries. It is suitable as an idempotency key for
   * external systems.
   *
   * @return the request id
   */
  String requestId();

  /**
   * Returns an idempotency key for external systems. The key is normally the request id. In a
   * {@link Saga} step, the key identifies the step instead, so it is the same for every attempt.
   *
   * @return the key
   */
  String idempotencyKey();

  /**
   * Returns when the call was first made, by the caller's clock. The time stays the same across retries.
   *
   * @return the time
   */
  Instant createdAt();

  /**
   * Returns how many times this call has been sent to a host.
   *
   * @return the attempt number, starting at 1
   */
  int attempt();

  /**
   * Returns a token that orders this actor's turns, for writes to external systems.
   *
   * @return the fencing token
   */
  FencingToken fencingToken();

  /**
   * Returns the current time. In tests, it follows the kit's clock or the node's test clock.
   *
   * @return the current time
   */
  Instant now();

  /**
   * Returns a logger that adds the actor, action and request id to each line.
   *
   * @return the logger
   */
  System.Logger log();

  /**
   * Returns the actor's tags.
   *
   * @return an unmodifiable map
   */
  Map<String, String> tags();

  /**
   * Returns the actor's state, or the initial state if it has none yet.
   *
   * @return the state
   */
  S state();

  /**
   * Creates a reply with a value.
   *
   * @param value the value; null if the action returns nothing
   * @param <T> the type of the reply
   * @return the reply for the action to return
   */
  default <T> Reply<T> reply(T value) {
    return Reply.of(value);
  }

  /**
   * Creates a reply that is sent when a stage completes. The turn lasts until then.
   *
   * @param stage completes with the value of the reply
   * @param <T> the type of the reply
   * @return the reply for the action to return
   */
  default <T> Reply<T> reply(CompletionStage<? extends T> stage) {
    // Overload resolution picks this method for a literal null, which means "no value".
    return stage == null ? Reply.of(null) : Reply.later(stage);
  }

  /**
   * Reads one page of this actor's log. The log has the entries of all earlier turns, but not those of this turn.
   *
   * @param type the class of the entries, which may be a protobuf message
   * @param range the entries to read
   * @param <T> the type of the entries
   * @return the page
   */
  default <T> LogPage<T> readLog(Class<T> type, LogRange range) {
    return readLog(self(), type, range);
  }

  /** Runs an ad-hoc query on this actor's own type. For another type, use {@link Query#sql}. */
  @Override
  default Page<JsonNode> sql(String text, Map<String, ?> parameters, QueryOptions options) {
    return query(Query.sql(self().type(), text, JsonMessages.TREE), parameters, options);
  }
}
