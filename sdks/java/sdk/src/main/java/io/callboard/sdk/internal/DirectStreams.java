package io.callboard.sdk.internal;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** A client's streams to the owners of actors. Confined to the event loop. */
final class DirectStreams {
  /** Includes the streams that are connecting or finishing their calls. */
  private static final int STREAMS_MAX = 128;

  /** The state that outlives a failed stream. */
  private static final class NodeState {
    final Cooldown cooldown = new Cooldown();
    DirectStream stream;
  }

  private final IoLoop loop;
  private final ConnectionSettings access;
  private final Map<RouteTable.Node, NodeState> nodes = new HashMap<>();
  private final Set<DirectStream> open = new HashSet<>();

  DirectStreams(IoLoop loop, ConnectionSettings access) {
    this.loop = loop;
    this.access = access;
  }

  /** Returns the stream to a node, or null if it takes no calls. Opens a missing stream in the background. */
  DirectStream ready(RouteTable.Node node) {
    NodeState state = nodes.computeIfAbsent(node, key -> new NodeState());
    if (state.stream != null && !state.stream.isRetired()) {
      return state.stream.takesCalls() ? state.stream : null;
    }
    if (open.size() < STREAMS_MAX && state.cooldown.isOver(System.nanoTime())) {
      connect(node, state);
    }
    return null;
  }

  private void connect(RouteTable.Node node, NodeState state) {
    NodeChannel link;
    try {
      link = NodeChannel.create(loop, access, node.address(), true);
    } catch (RuntimeException unusable) {
      // The address is invalid, or may not receive the token. The primary stream still serves the calls.
      state.cooldown.start(System.nanoTime());
      return;
    }
    state.stream = new DirectStream(node, link, state.cooldown, open::remove);
    open.add(state.stream);
    state.stream.start();
  }

  /** Retires the streams to nodes that the table no longer lists. */
  void retain(RouteTable routes) {
    for (RouteTable.Node node : List.copyOf(nodes.keySet())) {
      DirectStream unlisted = routes.hasNode(node) ? null : nodes.remove(node).stream;
      if (unlisted != null) {
        unlisted.retire();
      }
    }
  }

  void close() {
    List.copyOf(open).forEach(stream -> stream.fail("the client was closed"));
  }
}
