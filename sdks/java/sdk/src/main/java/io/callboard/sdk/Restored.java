package io.callboard.sdk;

/**
 * The result of restoring an actor's earlier state.
 *
 * @param revision the new revision
 * @param restored the revision that was restored
 */
public record Restored(long revision, long restored) {}
