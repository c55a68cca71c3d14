package io.callboard.sdk;

import java.time.Instant;
import java.util.List;

/**
 * A host's session at a node.
 *
 * @param host the host
 * @param nodeId the node
 * @param runtime what the host runs on
 * @param types the types that it offers, as {@code system/type}
 * @param inFlight turns that it runs now
 * @param credits turns that it takes at a time
 * @param draining whether it has asked to leave
 * @param connectedAt when the session began
 */
public record HostInfo(
    HostRef host,
    long nodeId,
    String runtime,
    List<String> types,
    int inFlight,
    int credits,
    boolean draining,
    Instant connectedAt) {}
