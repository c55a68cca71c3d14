package io.callboard.sdk;

import java.util.Map;

/**
 * Turn statistics for one action.
 *
 * @param action the action name. A node keeps separate statistics for a limited number of actions,
 *     and combines the rest under the name {@code (other)}
 * @param waitTime the time from a call's arrival at its actor to the start of its turn
 * @param hostTime the time from the start of a turn to the host's result. This histogram has one sample per turn
 * @param commitTime the time from the host's result until the turn was durable
 * @param failures the number of failed turns, by error reason
 */
public record ActionActivity(
    String action,
    Timing waitTime,
    Timing hostTime,
    Timing commitTime,
    Map<String, Long> failures) {}
