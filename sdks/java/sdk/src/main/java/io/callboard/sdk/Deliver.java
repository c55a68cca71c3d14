package io.callboard.sdk;

/** Selects which actors of a type receive the messages of a channel. */
public enum Deliver {
  /** {@link #EVERY} for NAMED types, and {@link #ACTIVE} for all other types. */
  DEFAULT,
  /** The actors that are in memory receive each message at most once. */
  ACTIVE,
  /**
   * Every actor with stored state receives each message exactly once, from its first commit until it is deleted. The
   * actor of a NAMED type receives messages even without stored state. Only for durable types.
   */
  EVERY
}
