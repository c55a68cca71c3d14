package io.callboard.sdk;

import java.util.List;
import java.util.Optional;

/**
 * Whether a host can currently receive turns. Use it in a readiness probe or a health indicator.
 *
 * @param connected true while the host has a session with at least one node
 * @param nodes the {@code host:port} addresses of the connected nodes
 * @param reason why the host has no session; empty if it is connected
 */
public record HostHealth(boolean connected, List<String> nodes, Optional<String> reason) {}
