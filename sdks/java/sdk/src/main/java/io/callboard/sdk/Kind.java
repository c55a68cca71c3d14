package io.callboard.sdk;

/** The kind of an actor type, which determines how its actors are addressed and activated. */
public enum Kind {
  /** One actor per key, activated by its first call. {@link #KEYED} is an alias. */
  UNNAMED,
  /** A singleton whose key is the type's name. It is activated as soon as a host registers the type. */
  NAMED,
  /**
   * A pool of instances without actor keys or stored state. Each call goes to any instance. See
   * {@link ActorSettings#withPool}.
   */
  POOLED;

  /**
   * One actor per key, activated by its first call. This is an alias of {@link #UNNAMED} and not a separate enum constant,
   * so {@code case} labels, {@link #valueOf} and {@link #name} use {@code UNNAMED}.
   */
  public static final Kind KEYED = UNNAMED;
}
