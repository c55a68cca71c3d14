package io.callboard.sdk;

import java.util.List;

/**
 * The most recent failed turns.
 *
 * @param turns the turns, newest first, without arguments, replies or states
 * @param silentNodes the ids of nodes that did not respond; their turns are missing
 */
public record Failures(List<EndedTurn> turns, List<Long> silentNodes) {}
