package io.callboard.sdk;

import java.time.Instant;

/**
 * An entry of an actor's log.
 *
 * @param position the position, starting at 1; a gap means that entries were removed
 * @param time when the entry was appended
 * @param value the appended value
 * @param <T> the type of the value
 */
public record LogEntry<T>(long position, Instant time, T value) {}
