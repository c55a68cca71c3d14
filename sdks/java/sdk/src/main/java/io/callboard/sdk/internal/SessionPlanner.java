package io.callboard.sdk.internal;

import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * Decides which addresses a host connects to. These are the configured addresses and, in cluster
 * mode, the addresses that the nodes advertise. {@link HostRunner} opens and closes the sessions.
 *
 * <p>If a node has several addresses, the host uses only the first address that connects. A host
 * can therefore serve a node through a configured address even if it cannot reach the advertised
 * one. Wherever this class takes or returns an address, it may be the route of a probe; see {@code NodeSearch}.
 */
public final class SessionPlanner {
  /**
   * A node as listed in Welcome and Topology frames.
   *
   * @param nodeId the node's id
   * @param address host:port
   */
  public record Member(long nodeId, String address) {}

  private final List<String> configured;
  private final boolean discovers;
  private final Map<Long, String> members = new LinkedHashMap<>();
  /** Nodes that a Topology frame has removed. An outdated Welcome frame must not add these nodes again. */
  private final Set<Long> departed = new HashSet<>();
  /** The id of the node that last responded at each address. */
  private final Map<String, Long> nodeIdAt = new HashMap<>();
  /** The address of the current session with each node. */
  private final Map<Long, String> connectedAt = new HashMap<>();
  /** The address of the most recent session with each node. It is tried first after the session is lost. */
  private final Map<Long, String> lastConnectedAt = new HashMap<>();
  /** The addresses at which the last connection attempt failed. */
  private final Set<String> failing = new HashSet<>();
  private final NodeSearch search = new NodeSearch();
  private int live;
  private long version;

  /**
   * Creates a planner that initially knows only the configured addresses.
   *
   * @param configured the configured addresses
   * @param discovers false to ignore advertised addresses
   */
  public SessionPlanner(List<String> configured, boolean discovers) {
    this.configured = List.copyOf(configured);
    this.discovers = discovers;
  }

  /**
   * Records a Welcome frame.
   *
   * @param address the address of the session
   * @param nodeId the id of the node
   * @param nodes the cluster members that the node listed
   * @return false if the node is already served through another address
   */
  public boolean welcomed(String address, long nodeId, List<Member> nodes) {
    failing.remove(address);
    search.finished(address);
    Long before = NodeSearch.isProbe(address) ? null : nodeIdAt.put(address, nodeId);
    if (before != null && before != nodeId) {
      lastConnectedAt.remove(before, address);
    }
    if (discovers && nodeId != 0 && !connectedAt.getOrDefault(nodeId, address).equals(address)) {
      search.duplicates().add(address);
      return false;
    }
    if (live == 0 && !nodes.isEmpty()) {
      // All sessions were lost, so the known membership may be stale.
      members.clear();
      search.resetBackoff();
    }
    live++;
    if (nodeId != 0) {
      connectedAt.put(nodeId, address);
      lastConnectedAt.put(nodeId, address);
    }
    // A Welcome may be older than the last Topology, so after one it adds only unknown nodes.
    for (Member node : nodes) {
      if (version == 0 || !(members.containsKey(node.nodeId()) || departed.contains(node.nodeId()))) {
        join(node);
      }
    }
    return true;
  }

  /**
   * Records the cluster's nodes from a Topology frame. Ignores the frame if a newer version of the
   * cluster view is already known.
   *
   * @param version the view's version
   * @param nodes all nodes
   */
  public void topology(long version, List<Member> nodes) {
    if (Long.compareUnsigned(version, this.version) < 0 || nodes.isEmpty()) {
      return;
    }
    this.version = version;
    search.resetBackoff();
    Set<Long> gone = new HashSet<>(members.keySet());
    for (Member node : nodes) {
      gone.remove(node.nodeId());
      departed.remove(node.nodeId());
      join(node);
    }
    members.keySet().removeAll(gone);
    departed.addAll(gone);
  }

  /**
   * Records the end of a session that had received Welcome.
   *
   * @param address the address of the session
   */
  public void closed(String address) {
    live--;
    connectedAt.values().remove(address);
    search.duplicates().clear();
    if (live == 0) {
      // Forget the view version. The next node that the host connects to may belong to a new
      // cluster, whose versions start again from zero.
      version = 0;
      departed.clear();
    }
  }

  /**
   * Records a failed connection attempt.
   *
   * @param address the address that did not respond
   */
  public void failed(String address) {
    search.finished(address);
    if (!NodeSearch.isProbe(address)) {
      failing.add(address);
    }
  }

  /** Returns true while a member has no session. The caller must then schedule a {@link #tick}. */
  boolean isSearching() {
    return discovers && !connectedAt.keySet().containsAll(members.keySet());
  }

  /** Advances the search. An address that exactly one node advertises is not a load balancer. */
  void tick() {
    if (isSearching()) {
      List<String> balancers = configured.stream().filter(at -> Collections.frequency(members.values(), at) != 1).toList();
      search.tick(balancers, members.size());
    } else {
      search.resetBackoff();
    }
  }

  /**
   * Returns the addresses to keep sessions with.
   *
   * @return the distinct addresses
   */
  public Set<String> wanted() {
    if (!discovers) {
      return new LinkedHashSet<>(configured);
    }
    Set<String> wanted = new LinkedHashSet<>();
    for (String address : configured) {
      String server = preferredAddress(nodeIdAt.getOrDefault(address, 0L));
      if (server == null || server.equals(address)) {
        wanted.add(address);
      }
    }
    members.forEach(
        (nodeId, address) -> {
          String server = preferredAddress(nodeId);
          if (server != null) {
            wanted.add(server);
          } else if (!search.duplicates().contains(address)) {
            wanted.add(address);
          }
        });
    search.probe().ifPresent(wanted::add);
    return wanted;
  }

  /** Returns the address through which a node should be served, or null if any of its addresses may be tried. */
  private String preferredAddress(long nodeId) {
    String holder = connectedAt.get(nodeId);
    if (holder != null) {
      return holder;
    }
    String tried = lastConnectedAt.get(nodeId);
    if (tried == null || failing.contains(tried)) {
      return null;
    }
    return configured.contains(tried) || members.containsValue(tried) ? tried : null;
  }

  private void join(Member node) {
    if (!node.address().isEmpty()) {
      members.put(node.nodeId(), node.address());
    }
  }
}
