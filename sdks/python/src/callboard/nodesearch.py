"""Decides when a host opens another connection through a load balancer, to find a node that it has
no session with. This module does no I/O.

A *route* identifies a connection. It is an address, or `ADDRESS#NUMBER` for a *probe*: an
additional connection that is tried only once.
"""

from collections.abc import Sequence

#: The time between ticks is random, so that hosts do not all probe at the same moment.
TICK_SECONDS = (0.1, 0.3)
#: The attempts per node before the backoff begins. A balancer that picks at random needs several.
_FAST_ATTEMPTS_PER_NODE = 6
_INTERVAL_TICKS_MAX = 25


def address_of(route: str) -> str:
    """Returns the address that a route connects to."""
    return route.partition("#")[0]


class NodeSearch:
    """Starts one probe at a time, with backoff."""

    def __init__(self) -> None:
        #: The probe that is connecting.
        self.probe: str | None = None
        #: The routes that led to a node which had a session already. They are not used until the
        #: next attempt.
        self.duplicates: set[str] = set()
        self._probes = self._attempts = self._interval = self._waited = 0

    def tick(self, balancers: Sequence[str], nodes: int) -> None:
        """Makes the next attempt if it is due."""
        self._waited += 1
        if self.probe is not None or self._waited < self._interval:
            return
        self._attempts += 1
        fast = self._attempts < nodes * _FAST_ATTEMPTS_PER_NODE
        self._interval = 1 if fast else min(self._interval * 2, _INTERVAL_TICKS_MAX)
        self._waited = 0
        self.duplicates.clear()
        if balancers:
            self._probes += 1
            self.probe = f"{balancers[self._probes % len(balancers)]}#{self._probes}"

    def finished(self, route: str) -> None:
        """Records that a route has received a Welcome, or has failed."""
        if self.probe == route:
            self.probe = None

    def reset_backoff(self) -> None:
        """Makes the next attempts fast again."""
        self._attempts = self._interval = 0
