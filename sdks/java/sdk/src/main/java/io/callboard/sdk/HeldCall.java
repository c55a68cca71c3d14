package io.callboard.sdk;

import java.time.Instant;
import java.util.Optional;

/**
 * A call that an actor holds.
 *
 * @param action its action
 * @param requestId its request id
 * @param since when its turn began, or when it arrived if it waits
 * @param attempts how often it has been handed to a host
 * @param host the host that runs it; empty if it waits
 */
public record HeldCall(String action, String requestId, Instant since, int attempts, Optional<HostRef> host) {}
