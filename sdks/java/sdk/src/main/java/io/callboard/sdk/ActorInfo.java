package io.callboard.sdk;

import java.time.Instant;
import java.util.List;
import java.util.Optional;

/**
 * The status of an actor, as reported by its node.
 *
 * @param actor the actor's id
 * @param active whether the actor is in memory
 * @param revision the revision of the committed state; 0 if there is none
 * @param stateBytes the size of the committed state in bytes
 * @param updatedAt the time of the last commit
 * @param nodeId the id of the node that owns the actor; 0 if it has no owner
 * @param mailbox the number of waiting and running calls
 * @param condition the actor's current condition
 * @param stuck whether the actor has waiting or running calls, but has not completed a call for
 *     five seconds
 * @param running the call that is running
 * @param waiting the first 20 waiting calls; empty in the results of {@link ActorTools#list}
 * @param trouble the most recent error that blocks the actor's calls
 * @param pending the first 100 undelivered timers, tells and broadcasts, sorted by due time; empty in the results of
 *     {@link ActorTools#list}
 * @param morePending whether the actor has more pending calls than {@code pending} contains
 */
public record ActorInfo(
    ActorId actor,
    boolean active,
    long revision,
    long stateBytes,
    Optional<Instant> updatedAt,
    long nodeId,
    int mailbox,
    Condition condition,
    boolean stuck,
    Optional<HeldCall> running,
    List<HeldCall> waiting,
    Optional<CallException> trouble,
    List<PendingCall> pending,
    boolean morePending) {
  /** Creates the status of an actor that has no pending calls. */
  public ActorInfo(
      ActorId actor,
      boolean active,
      long revision,
      long stateBytes,
      Optional<Instant> updatedAt,
      long nodeId,
      int mailbox,
      Condition condition,
      boolean stuck,
      Optional<HeldCall> running,
      List<HeldCall> waiting,
      Optional<CallException> trouble) {
    this(
        actor, active, revision, stateBytes, updatedAt, nodeId, mailbox, condition, stuck, running, waiting, trouble,
        List.of(), false);
  }

  /** The current activity of an actor, or the reason why its next call is waiting. */
  public enum Condition {
    /** The actor is not in memory. */
    INACTIVE,
    /** The actor has no calls. */
    IDLE,
    /** A host is running a turn. */
    RUNNING,
    /** The actor is waiting for the store to load its state or a stored outcome. */
    LOADING,
    /** The actor is waiting for the store to commit its turns. */
    COMMITTING,
    /** No connected host implements the next action. */
    NO_HOST,
    /** The hosts are at capacity, or the node is delaying new turns. */
    QUEUED,
    /** A failed call is waiting to be retried. */
    RETRYING,
    /** The actor piped or forwarded a call, and the caller is waiting for the target's reply. */
    PASSED_ON
  }
}
