package io.callboard.sdk;

import java.util.List;
import java.util.Optional;

/**
 * One page of a query's result.
 *
 * @param rows the rows
 * @param nextCursor the cursor for {@link QueryOptions#withCursor}; empty on the last page
 * @param partial whether the scan budget ended the page early, or a projection may differ from its sources
 * @param columns the names of the columns; only for an ad-hoc query
 * @param index the index that an ad-hoc query used
 * @param <R> the type of the rows
 */
public record Page<R>(List<R> rows, Optional<String> nextCursor, boolean partial, List<String> columns, Optional<String> index) {}
