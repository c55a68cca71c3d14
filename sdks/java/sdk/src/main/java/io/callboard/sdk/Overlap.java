package io.callboard.sdk;

/** What happens when a run of a schedule is due while the previous run is still in progress. */
public enum Overlap {
  /** The new run is skipped and counted as missed. */
  SKIP,
  /**
   * The new run waits until the previous one completes. If several runs become due during the wait, only one of them
   * starts.
   */
  QUEUE,
  /** The new run is added to the actor's mailbox immediately. */
  ALLOW
}
