"""The health of a host."""

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class HostHealth:
    """Whether a host can currently receive turns. Use it for a readiness probe."""

    #: True while the host has a session with at least one node.
    connected: bool
    #: The host:port of each connected node.
    nodes: tuple[str, ...] = ()
    #: The reason why the host is not connected, or None while it is connected.
    reason: str | None = None
    #: The number of connected worker processes. A host without workers counts as one.
    workers: int = field(default=0, compare=False)
