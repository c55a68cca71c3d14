package io.callboard.sdk;

import java.util.List;

/**
 * The host sessions of a cluster.
 *
 * @param sessions by node; a host in cluster mode has one at each, with the same instance id
 * @param silentNodes nodes that did not answer; their share is missing
 */
public record Hosts(List<HostInfo> sessions, List<Long> silentNodes) {}
