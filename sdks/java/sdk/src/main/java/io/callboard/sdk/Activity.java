package io.callboard.sdk;

import java.time.Duration;
import java.time.Instant;
import java.util.List;

/**
 * Cumulative statistics of a system. The counters only increase while a node runs, so subtract two
 * results to compute rates.
 *
 * @param at the time at which the counters were read
 * @param types the statistics of each actor type, sorted by name
 * @param bounds the upper bounds of the histogram buckets, which are the same for every
 *     {@link Timing}. A histogram has one extra bucket for times above the last bound
 * @param silentNodes the ids of nodes that did not respond; their counts are missing
 */
public record Activity(Instant at, List<TypeActivity> types, List<Duration> bounds, List<Long> silentNodes) {}
