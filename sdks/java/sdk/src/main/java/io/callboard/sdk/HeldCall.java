package io.callboard.sdk;

import java.time.Instant;
import java.util.Optional;

/**
 * A running or waiting call of an actor.
 *
 * @param action the name of the action
 * @param requestId the request id of the call
 * @param since the start time of a running call, or the arrival time of a waiting call
 * @param attempts the number of times that the call was sent to a host
 * @param host the host that is running the call; empty if the call is waiting
 */
public record HeldCall(String action, String requestId, Instant since, int attempts, Optional<HostRef> host) {}
