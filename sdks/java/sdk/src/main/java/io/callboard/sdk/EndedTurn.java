package io.callboard.sdk;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;

/**
 * A completed turn. The argument, reply and states are present only in a trace that uses {@link TraceQuery#withValues}.
 *
 * @param actor the actor that ran the turn
 * @param action the name of the action
 * @param requestId the request id of the call
 * @param arrivedAt when the call arrived at the actor
 * @param waitTime how long the call waited in the mailbox
 * @param hostTime how long the host took, including the network round trip
 * @param commitTime the time from the host's result until the turn was durable; zero if nothing was committed
 * @param attempt the number of times that the call was sent to a host, starting at 1
 * @param nodeId the id of the node that owns the actor
 * @param host the host that ran the turn
 * @param caller the actor that made the call; empty for calls from clients
 * @param traceId the W3C trace id of the call; empty if it has none
 * @param error the error, if the turn failed
 * @param stackTrace the host's stack trace; empty for errors that the action threw deliberately
 * @param argument the argument
 * @param reply the reply
 * @param stateBefore the state before the turn
 * @param stateAfter the state after the turn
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
