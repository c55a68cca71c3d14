package io.callboard.sdk;

import java.time.Duration;
import java.time.Instant;
import java.util.List;

/**
 * Counters, which only rise while a node runs: subtract two answers for rates.
 *
 * @param at when they were read
 * @param types by name
 * @param bounds the upper bounds of the buckets of every {@link Timing}; a last bucket has the rest
 * @param silentNodes nodes that did not answer; their share is missing
 */
public record Activity(Instant at, List<TypeActivity> types, List<Duration> bounds, List<Long> silentNodes) {}
