package io.callboard.sdk;

/**
 * Identifies a host.
 *
 * @param sessionId the id of the host's session at the node
 * @param instanceId the id of the host process
 * @param sdk the SDK and its version
 * @param address the address that the host connects from
 * @param version the version of the host's code; empty if none is set
 */
public record HostRef(long sessionId, String instanceId, String sdk, String address, String version) {}
