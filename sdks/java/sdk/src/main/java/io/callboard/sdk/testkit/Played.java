package io.callboard.sdk.testkit;

import java.util.List;
import java.util.OptionalInt;

/**
 * The result of replaying a recording.
 *
 * @param played the number of replayed turns
 * @param skipped the number of turns that were skipped because a value was too large to record, the turn was
 *     interrupted, or the turn belongs to another actor type
 * @param differences the differences, in line order
 * @param cutLine the number of the last line if it is truncated; that line is ignored
 */
public record Played(int played, int skipped, List<Difference> differences, OptionalInt cutLine) {}
