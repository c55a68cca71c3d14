package io.callboard.sdk;

/** Selects which actors of a type receive the messages of a channel. */
public enum Deliver {
  /** Uses {@link #EVERY} for NAMED types, and {@link #ACTIVE} for all other types. */
  DEFAULT,
  /** The actors that are in memory receive each message at most once. */
  ACTIVE,
  /**
   * Every actor with stored state receives each message exactly once. An actor is subscribed from
   * its first commit until the actor is deleted. The actor of a NAMED type receives messages even
   * without stored state. Only durable types can use this mode.
   */
  EVERY
}
