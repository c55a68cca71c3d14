package io.callboard.sdk;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;

/**
 * A turn that has ended. Its four values are there only in a trace that asks for them.
 *
 * @param actor its actor
 * @param action its action
 * @param requestId the request id of its call
 * @param arrivedAt when the call arrived at the actor
 * @param waitTime how long it waited there
 * @param hostTime how long the host took, the way there and back included
 * @param commitTime how long it took from then until it was durable; zero without a commit
 * @param attempt how often the call has been handed to a host, counted from 1
 * @param nodeId the node that owns the actor
 * @param host the host that ran it
 * @param caller the actor that made the call; empty for calls from outside
 * @param traceId the W3C trace id of the call; empty if it has none
 * @param error what it failed with; not thrown
 * @param stackTrace where in the host's code it failed; empty for errors that the action declared
 * @param argument the argument
 * @param reply the reply
 * @param stateBefore the state that it began with
 * @param stateAfter the state that it left
 */
public record EndedTurn(
    ActorId actor,
    String action,
    String requestId,
    Instant arrivedAt,
    Duration waitTime,
    Duration hostTime,
    Duration commitTime,
    int attempt,
    long nodeId,
    Optional<HostRef> host,
    Optional<ActorId> caller,
    String traceId,
    Optional<CallException> error,
    String stackTrace,
    Optional<TracedValue> argument,
    Optional<TracedValue> reply,
    Optional<TracedValue> stateBefore,
    Optional<TracedValue> stateAfter) {}
