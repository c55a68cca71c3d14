package io.callboard.sdk.internal;

import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * Reads and writes the principal (the authenticated identity) of the original caller. The principal
 * is stored in an entry of the turn's metadata. Only nodes can set that entry.
 */
public final class Principals {
  private static final String ENTRY = "callboard-principal";
  /** The principal of a caller that the node let in without credentials. */
  private static final String ANONYMOUS = "anonymous";

  private Principals() {}

  /**
   * Returns the principal of a turn.
   *
   * @param metadata the turn's metadata, as sent by the node
   * @return the principal, or empty if it is unknown
   */
  public static Optional<String> of(Map<String, String> metadata) {
    return Optional.ofNullable(metadata.get(ENTRY)).filter(name -> !name.isEmpty() && !name.equals(ANONYMOUS));
  }

  /**
   * Sets the principal entry as a node does, overwriting any value from the caller.
   *
   * @param metadata the caller's metadata
   * @param principal the principal; empty if it is unknown
   * @return the resulting metadata, which must not be modified
   */
  public static Map<String, String> with(Map<String, String> metadata, Optional<String> principal) {
    if (principal.isEmpty() && !metadata.containsKey(ENTRY)) {
      return metadata;
    }
    Map<String, String> all = new HashMap<>(metadata);
    all.remove(ENTRY);
    principal.ifPresent(name -> all.put(ENTRY, name));
    return Collections.unmodifiableMap(all);
  }
}
