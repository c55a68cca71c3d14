package io.callboard.sdk;

/**
 * Tells which entries of a log have been deleted.
 *
 * @param firstPosition the position before which all entries have been deleted or have expired
 * @param exists false if the actor was deleted or has not been created
 */
public record LogBounds(long firstPosition, boolean exists) {}
