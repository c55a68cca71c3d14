package io.callboard.sdk;

/** How the state of an actor is persisted. */
public enum Durability {
  /** The state is committed to the store before the reply is sent. */
  DURABLE,
  /**
   * Replies are sent immediately, and the state is saved at an interval. A crash loses the changes since the last save.
   */
  SNAPSHOT,
  /** The state is kept only in memory, and is lost when the actor is deactivated. */
  VOLATILE
}
