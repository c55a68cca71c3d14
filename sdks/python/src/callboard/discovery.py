"""Decides which addresses a host connects to: the configured ones and, in cluster mode, those that
the nodes advertise.

This module does no I/O. A node with several addresses gets only one session, at the address that
connected first. A configured address therefore also works for a node whose advertised address is
unreachable. Wherever this module takes or returns an address, it may be the route of a probe; see
`nodesearch`.
"""

from collections.abc import Iterable, Sequence

from .nodesearch import NodeSearch, address_of


class Discovery:
    """A host's view of the cluster's nodes. A member is a pair of node id and address."""

    def __init__(self, configured: Sequence[str], discovers: bool) -> None:
        #: The configured addresses.
        self.configured = tuple(configured)
        self._discovers = discovers
        self._members: dict[int, str] = {}
        #: Nodes that a Topology frame has removed. A Welcome frame with an outdated list of nodes
        #: must not add them again.
        self._departed: set[int] = set()
        #: The id of the node that last responded at each address.
        self._answered: dict[str, int] = {}
        #: The address of each node's current session.
        self._held: dict[int, str] = {}
        #: The address of each node's most recent session, which is tried first on reconnecting.
        self._last: dict[int, str] = {}
        #: Addresses at which the last connection attempt failed.
        self._failing: set[str] = set()
        self._search = NodeSearch()
        self._live = 0
        self._version = 0

    def welcomed(self, address: str, node_id: int, nodes: Iterable[tuple[int, str]]) -> bool:
        """Records a Welcome. Returns False if the node already has a session at another address."""
        nodes = list(nodes)
        self._failing.discard(address)
        before = self._answered.get(address)
        if before is not None and before != node_id and self._last.get(before) == address:
            del self._last[before]
        self._search.finished(address)
        if address == address_of(address):
            self._answered[address] = node_id
        if self._discovers and node_id and self._held.get(node_id, address) != address:
            self._search.duplicates.add(address)
            return False
        if not self._live and nodes:
            # Forget the known members: the host had no session, so it may have missed updates.
            self._members.clear()
            self._search.reset_backoff()
        self._live += 1
        if node_id:
            self._held[node_id] = self._last[node_id] = address
        # A Welcome may be older than the last Topology, so after one it adds only unknown nodes.
        for member in nodes:
            is_known = member[0] in self._members or member[0] in self._departed
            if not self._version or not is_known:
                self._join(member)
        return True

    def topology(self, version: int, nodes: Iterable[tuple[int, str]]) -> None:
        """Applies the membership of a cluster view. Ignores versions older than the latest one."""
        nodes = list(nodes)
        if version < self._version or not nodes:
            return
        self._version = version
        self._search.reset_backoff()
        departed = self._members.keys() - {node_id for node_id, _ in nodes}
        for member in nodes:
            self._departed.discard(member[0])
            self._join(member)
        for node_id in departed:
            del self._members[node_id]
            self._departed.add(node_id)

    def closed(self, address: str) -> None:
        """Records the end of a session that had received a Welcome."""
        self._live -= 1
        self._held = {node_id: at for node_id, at in self._held.items() if at != address}
        self._search.duplicates.clear()
        if not self._live:
            # Reset the version, because the next node to respond may belong to a new cluster, whose
            # view versions start over.
            self._version = 0
            self._departed.clear()

    def failed(self, address: str) -> None:
        """Records a failed connection attempt."""
        self._search.finished(address)
        if address == address_of(address):
            self._failing.add(address)

    @property
    def searching(self) -> bool:
        """True while a member has no session. The caller must then schedule a `tick`."""
        return self._discovers and not self._members.keys() <= self._held.keys()

    def tick(self) -> None:
        """Advances the search. An address that exactly one node advertises is not a balancer."""
        if self.searching:
            advertised = list(self._members.values())
            balancers = [one for one in self.configured if advertised.count(one) != 1]
            self._search.tick(balancers, len(advertised))
        else:
            self._search.reset_backoff()

    def wanted(self) -> list[str]:
        """Returns the distinct addresses that should have a session."""
        if not self._discovers:
            return list(self.configured)
        wanted: dict[str, None] = {}
        for address in self.configured:
            if self._preferred_address(self._answered.get(address, 0)) in (None, address):
                wanted[address] = None
        for node_id, address in self._members.items():
            preferred = self._preferred_address(node_id)
            if preferred or address not in self._search.duplicates:
                wanted[preferred or address] = None
        if self._search.probe:
            wanted[self._search.probe] = None
        return list(wanted)

    def _preferred_address(self, node_id: int) -> str | None:
        """Returns the address to use for a node, or None if any of its addresses may be tried."""
        if node_id in self._held:
            return self._held[node_id]
        last = self._last.get(node_id)
        if last is None or last in self._failing:
            return None
        return last if last in self.configured or last in self._members.values() else None

    def _join(self, member: tuple[int, str]) -> None:
        node_id, address = member
        if address:
            self._members[node_id] = address
