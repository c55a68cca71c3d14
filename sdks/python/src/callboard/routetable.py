"""The routing table, which maps actors to the nodes that own them. It does no I/O."""

from collections import Counter
from typing import NamedTuple

from xxhash import xxh3_64_intdigest

from .protocol.callboard.gateway.v1.gateway_pb2 import NodeIdentity, Routes
from .protocol.callboard.type.v1.type_pb2 import ActorId


class Owner(NamedTuple):
    """A node to which a direct stream may be opened."""

    cluster_id: str
    node_id: int
    address: str


class RouteTable:
    """The routes that one primary stream has received."""

    def __init__(self) -> None:
        #: The owner of each shard, by system and type. The node limits the number of shards.
        self._types: dict[tuple[str, str], tuple[int, ...]] = {}
        self._nodes: dict[int, Owner] = {}
        self._primary_id = 0

    def update(self, routes: Routes, identity: NodeIdentity) -> None:
        """Applies an update from the node that `identity` describes."""
        self._primary_id = identity.node_id
        # An address that several nodes advertise does not lead to a particular node.
        uses = Counter(node.address for node in routes.nodes)
        self._nodes = {
            node.node_id: Owner(identity.cluster_id, node.node_id, node.address)
            for node in routes.nodes
            if node.node_id and node.address and uses[node.address] == 1
        }
        for changed in routes.types:
            if changed.owners:
                self._types[changed.system, changed.type] = tuple(changed.owners)
            else:
                self._types.pop((changed.system, changed.type), None)

    def owner_of(self, actor: ActorId) -> Owner | None:
        """Returns the actor's owner, or None if its calls belong on the primary stream."""
        owners = self._types.get((actor.system or "default", actor.type))
        if owners is None:
            return None
        node_id = owners[xxh3_64_intdigest((actor.key or actor.type).encode()) % len(owners)]
        return None if node_id == self._primary_id else self._nodes.get(node_id)

    def lists(self, owner: Owner) -> bool:
        """Returns whether the node is listed with the same address and cluster."""
        return self._nodes.get(owner.node_id) == owner
