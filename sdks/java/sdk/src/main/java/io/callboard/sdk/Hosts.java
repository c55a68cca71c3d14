package io.callboard.sdk;

import java.util.List;

/**
 * The host sessions of a cluster.
 *
 * @param sessions the sessions, sorted by node; a host in cluster mode has one session per node, all with the same
 *     instance id
 * @param silentNodes the ids of nodes that did not respond; their sessions are missing
 */
public record Hosts(List<HostInfo> sessions, List<Long> silentNodes) {}
