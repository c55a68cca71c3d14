package io.callboard.sdk.internal;

import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/**
 * Decides when a host opens another connection through a load balancer, to find a node that it has no session with.
 *
 * <p>A <i>route</i> identifies a connection. It is an address, or {@code ADDRESS#NUMBER} for a <i>probe</i>: an additional
 * connection that is tried only once.
 */
final class NodeSearch {
  /** The time between ticks is random, so that hosts do not all probe at the same moment. */
  static final long TICK_MS_MIN = 100;
  static final long TICK_MS_MAX = 300;
  /** The number of attempts per node before the backoff begins. A balancer that picks at random needs several. */
  private static final int FAST_ATTEMPTS_PER_NODE = 6;
  private static final int INTERVAL_TICKS_MAX = 25;

  private final Set<String> duplicates = new HashSet<>();
  private String probe;
  private long probes;
  private long attempts;
  private int interval;
  private int waited;

  /** Returns the address that a route connects to. */
  static String addressOf(String route) {
    return route.split("#", 2)[0];
  }

  static boolean isProbe(String route) {
    return route.contains("#");
  }

  /** Returns the probe that is connecting. */
  Optional<String> probe() {
    return Optional.ofNullable(probe);
  }

  /** Returns the routes that led to a node which had a session already. They are not used until the next attempt. */
  Set<String> duplicates() {
    return duplicates;
  }

  /** Makes the next attempt if it is due. */
  void tick(List<String> balancers, int nodes) {
    waited++;
    if (probe != null || waited < interval) {
      return;
    }
    attempts++;
    interval = attempts < (long) nodes * FAST_ATTEMPTS_PER_NODE ? 1 : Math.min(interval * 2, INTERVAL_TICKS_MAX);
    waited = 0;
    duplicates.clear();
    if (!balancers.isEmpty()) {
      probes++;
      probe = balancers.get(Math.floorMod(probes, balancers.size())) + "#" + probes;
    }
  }

  /** Records that a route has received a Welcome, or has failed. */
  void finished(String route) {
    if (route.equals(probe)) {
      probe = null;
    }
  }

  void resetBackoff() {
    attempts = 0;
    interval = 0;
  }
}
