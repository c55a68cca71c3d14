package io.callboard.sdk;

import java.util.Map;

/**
 * The turns of an action.
 *
 * @param action its name; {@code (other)} for all that a node has no room to count apart
 * @param waitTime from a call's arrival at its actor until its turn began
 * @param hostTime from then until the host's answer was back; its count is the number of turns
 * @param commitTime from then until the turn was durable
 * @param failures turns that failed, by the reason of their error
 */
public record ActionActivity(
    String action,
    Timing waitTime,
    Timing hostTime,
    Timing commitTime,
    Map<String, Long> failures) {}
