package io.callboard.sdk;

import java.util.Optional;

/**
 * The node's confirmation that a one-way call was accepted and will run.
 *
 * @param requestId the request id of the call
 * @param durable true if the call is stored and survives any crash, false if it is only in memory
 * @param schedule the name of the one-shot schedule that will make a delayed call; empty if the call is not delayed
 */
public record Accepted(String requestId, boolean durable, Optional<String> schedule) {}
