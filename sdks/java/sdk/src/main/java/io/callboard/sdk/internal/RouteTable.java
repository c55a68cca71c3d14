package io.callboard.sdk.internal;

import com.dynatrace.hash4j.hashing.Hasher64;
import com.dynatrace.hash4j.hashing.Hashing;
import io.callboard.gateway.v1.NodeIdentity;
import io.callboard.gateway.v1.RouteNode;
import io.callboard.gateway.v1.Routes;
import io.callboard.gateway.v1.TypeRoutes;
import io.callboard.type.v1.ActorId;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;

/** The routes that arrived on one stream. The node limits their number. Does no I/O and is not thread-safe. */
final class RouteTable {
  /** A node to which a client may open a direct stream. */
  record Node(String cluster, long id, String address) {}

  private record TypeName(String system, String name) {}

  /** A separate class, so that a client without routes does not load the library. */
  private static final class Hash {
    static final Hasher64 XXH3 = Hashing.xxh3_64();
  }

  private final Map<Long, Node> nodes = new HashMap<>();
  private final Map<TypeName, TypeRoutes> types = new HashMap<>();
  private long senderId;

  /** Fills in an empty system or key, so that an actor has only one id. Routes, pins and queues use this form. */
  static ActorId canonical(ActorId actor) {
    ActorId keyed = actor.getKey().isEmpty() ? actor.toBuilder().setKey(actor.getType()).build() : actor;
    return keyed.getSystem().isEmpty() ? keyed.toBuilder().setSystem(Wire.DEFAULT_SYSTEM).build() : keyed;
  }

  static int shard(String key, int shards) {
    return (int) Long.remainderUnsigned(Hash.XXH3.hashBytesToLong(key.getBytes(StandardCharsets.UTF_8)), shards);
  }

  void update(NodeIdentity sender, Routes changes) {
    senderId = sender.getNodeId();
    nodes.clear();
    Map<String, Integer> uses = new HashMap<>();
    changes.getNodesList().forEach(node -> uses.merge(node.getAddress(), 1, Integer::sum));
    for (RouteNode node : changes.getNodesList()) {
      // An address that several nodes advertise, such as a load balancer's, does not lead to a specific node.
      if (node.getNodeId() != 0 && !node.getAddress().isEmpty() && uses.get(node.getAddress()) == 1) {
        nodes.put(node.getNodeId(), new Node(sender.getClusterId(), node.getNodeId(), node.getAddress()));
      }
    }
    for (TypeRoutes changed : changes.getTypesList()) {
      TypeName name = new TypeName(changed.getSystem(), changed.getType());
      if (changed.getOwnersCount() == 0) {
        types.remove(name);
      } else {
        types.put(name, changed);
      }
    }
  }

  void clear() {
    nodes.clear();
    types.clear();
  }

  /** Returns an actor's owner, or null if the owner is unknown, has no usable address or sent the routes. */
  Node owner(ActorId actor) {
    TypeRoutes routes = routesOf(actor);
    if (routes == null) {
      return null;
    }
    long owner = routes.getOwners(shard(actor.getKey(), routes.getOwnersCount()));
    return owner == senderId ? null : nodes.get(owner);
  }

  boolean hasTypeOf(ActorId actor) {
    return routesOf(actor) != null;
  }

  /** Returns whether a node is still listed with the same cluster and address. */
  boolean hasNode(Node node) {
    return node.equals(nodes.get(node.id()));
  }

  private TypeRoutes routesOf(ActorId actor) {
    return types.isEmpty() ? null : types.get(new TypeName(actor.getSystem(), actor.getType()));
  }
}
