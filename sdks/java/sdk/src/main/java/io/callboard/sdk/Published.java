package io.callboard.sdk;

/**
 * The node's confirmation that a message was published.
 *
 * @param requestId the request id of the publication
 * @param types the number of actor types that subscribe to the channel
 */
public record Published(String requestId, int types) {}
