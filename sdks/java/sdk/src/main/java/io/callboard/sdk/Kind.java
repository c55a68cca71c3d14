package io.callboard.sdk;

/** The kind of an actor type, which determines how its actors are addressed and activated. */
public enum Kind {
  /** Keyed: there is one actor per key, and its first call activates it. */
  UNNAMED,
  /** A singleton whose key is the type's name. It is activated as soon as a host registers the type. */
  NAMED,
  /**
   * A pool of instances without keys or stored state. Each call goes to any instance. See
   * {@link ActorSettings#withPool}.
   */
  POOLED
}
