package io.callboard.sdk;

import java.time.Instant;
import java.util.List;

/**
 * A session between a host and a node.
 *
 * @param host the host
 * @param nodeId the id of the node
 * @param runtime the host's language runtime
 * @param types the registered actor types, as {@code system/type}
 * @param inFlight the number of running turns
 * @param credits the maximum number of concurrent turns
 * @param draining whether the host is draining
 * @param connectedAt when the session started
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
