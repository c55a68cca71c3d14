package io.callboard.sdk;

import java.time.Duration;
import java.util.List;

/**
 * A histogram of durations.
 *
 * @param count the number of samples
 * @param total the sum of the samples
 * @param buckets the number of samples in each bucket, not cumulative; empty if there are no samples
 */
public record Timing(long count, Duration total, List<Long> buckets) {}
