package io.callboard.sdk.internal;

import java.util.HashSet;
import java.util.Set;

/** A bounded set of the most recently added ids. Confined to the event loop. */
final class RecentIds {
  private final long[] ring;
  private final Set<Long> ids;
  private int next;
  private boolean full;

  RecentIds(int size) {
    ring = new long[size];
    ids = new HashSet<>(size * 2);
  }

  /** Adds an id. Returns false if the set already contains it. */
  boolean add(long id) {
    if (!ids.add(id)) {
      return false;
    }
    if (full) {
      ids.remove(ring[next]);
    }
    ring[next] = id;
    next = (next + 1) % ring.length;
    full |= next == 0;
    return true;
  }
}
