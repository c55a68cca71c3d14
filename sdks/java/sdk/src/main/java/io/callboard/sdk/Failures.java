package io.callboard.sdk;

import java.util.List;

/**
 * The newest turns that failed.
 *
 * @param turns the newest first, without values
 * @param silentNodes nodes that did not answer; their share is missing
 */
public record Failures(List<EndedTurn> turns, List<Long> silentNodes) {}
