package io.callboard.sdk;

import java.time.Instant;

/**
 * A revision in an actor's history.
 *
 * @param revision the revision number
 * @param committedAt when the revision was committed
 * @param stateBytes the size of the state in bytes
 */
public record Revision(long revision, Instant committedAt, long stateBytes) {}
