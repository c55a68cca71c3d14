package io.callboard.sdk;

import java.util.List;

/**
 * One page of an actor's log.
 *
 * @param entries the entries
 * @param more whether the range has more entries
 * @param <T> the type of the values
 */
public record LogPage<T>(List<LogEntry<T>> entries, boolean more) {}
