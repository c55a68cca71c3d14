package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * Selects which of a client's nodes receives its calls. Any node accepts any call, so the client uses one node until it
 * becomes unavailable, and then fails over to the next. The first node is chosen at random to spread the load. Confined
 * to the event loop.
 *
 * @param <T> the type of the connection to a node
 */
public final class NodeSelector<T> {
  /** The error reasons that are specific to one node, and therefore cause a failover. */
  private static final Set<String> FAILOVER_REASONS =
      Set.of("CONNECTION_LOST", "SHUTTING_DOWN", "LEASE_LOST", "NOT_OWNER", "STORE_UNAVAILABLE");

  private final List<String> addresses;
  private final Map<String, T> opened = new HashMap<>();
  private int current;

  /**
   * Creates the selector.
   *
   * @param addresses at least one host:port
   * @param open creates the connection object for an address. The function is called for all addresses immediately, so
   *     that an invalid address is rejected before the first call
   */
  public NodeSelector(List<String> addresses, Function<String, T> open) {
    this.addresses = List.copyOf(addresses);
    this.addresses.forEach(address -> opened.put(address, open.apply(address)));
    this.current = ThreadLocalRandom.current().nextInt(addresses.size());
  }

  /**
   * Returns the address of the current node.
   *
   * @return host:port
   */
  public String address() {
    return addresses.get(current);
  }

  /**
   * Returns the connection to the current node. A connection stays open after a failover, so that
   * the calls that its node has accepted can finish.
   *
   * @return the connection
   */
  public T connection() {
    return opened.get(address());
  }

  /**
   * Fails over to the next node if the error is specific to the current node.
   *
   * @param address the address of the node that returned the error
   * @param error the error
   */
  public void failed(String address, CallException error) {
    // Many calls fail together when a node goes down. Only the first failure causes a failover.
    if (address.equals(address()) && causesFailover(error)) {
      current = (current + 1) % addresses.size();
    }
  }

  static boolean causesFailover(CallException error) {
    return !error.fromActor() && FAILOVER_REASONS.contains(error.reason());
  }

  /**
   * Applies an action to every connection.
   *
   * @param action the action
   */
  public void each(Consumer<T> action) {
    opened.values().forEach(action);
  }
}
