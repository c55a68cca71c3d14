package io.callboard.sdk;

/**
 * Names a host.
 *
 * @param sessionId its session at the node
 * @param instanceId the host process
 * @param sdk the SDK and its version
 * @param address where it connects from
 * @param version the version of its code; empty if it names none
 */
public record HostRef(long sessionId, String instanceId, String sdk, String address, String version) {}
