package io.callboard.sdk.testkit;

import java.util.List;
import java.util.OptionalInt;

/**
 * What came of a recording.
 *
 * @param played how many turns were run
 * @param skipped how many were not: a value was cut, they never ended, or they are of another type
 * @param differences in the order of the lines
 * @param cutLine the number of the last line if that is not whole; it is left out
 */
public record Played(int played, int skipped, List<Difference> differences, OptionalInt cutLine) {}
