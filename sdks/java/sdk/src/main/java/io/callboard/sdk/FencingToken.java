package io.callboard.sdk;

/**
 * A token that orders the turns of one actor, for writes to external systems. An external store that records the
 * highest token it has seen can reject a write from a stale turn.
 *
 * @param epoch the epoch of the actor's shard, which increases when the shard moves to another node
 * @param revision the revision that the actor will have if the turn commits
 */
public record FencingToken(long epoch, long revision) implements Comparable<FencingToken> {
  /** Compares by epoch, then by revision. */
  @Override
  public int compareTo(FencingToken other) {
    int byEpoch = Long.compareUnsigned(epoch, other.epoch);
    return byEpoch != 0 ? byEpoch : Long.compareUnsigned(revision, other.revision);
  }
}
