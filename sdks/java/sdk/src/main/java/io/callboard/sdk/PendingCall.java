package io.callboard.sdk;

import java.time.Instant;
import java.util.Optional;

/**
 * A named timer, tell or broadcast that is committed but not yet delivered.
 *
 * @param timer the name of the timer; empty for a tell or a broadcast
 * @param target the actor to call; empty for a broadcast
 * @param action the action to call; empty for a broadcast
 * @param channel the channel of a broadcast; empty for a call
 * @param requestId the request id. Until the call is due, you can cancel it by passing this id to
 *     {@link ActorTools#cancel(ActorId, String)}
 * @param dueAt the due time; empty if the call is due immediately
 * @param createdAt when the turn that created the call ended
 */
public record PendingCall(
    String timer,
    Optional<ActorId> target,
    String action,
    String channel,
    String requestId,
    Optional<Instant> dueAt,
    Instant createdAt) {}
