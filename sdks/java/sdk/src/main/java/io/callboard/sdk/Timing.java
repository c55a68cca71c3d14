package io.callboard.sdk;

import java.time.Duration;
import java.util.List;

/**
 * A histogram of times.
 *
 * @param count how many it holds
 * @param total their sum
 * @param buckets how many fell into each bucket, not cumulative; empty if there are none
 */
public record Timing(long count, Duration total, List<Long> buckets) {}
