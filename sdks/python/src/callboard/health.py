"""The health of a host."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class HostHealth:
    """Whether a host can currently receive turns. Use it for a readiness probe."""

    #: True while the host has a session with at least one node.
    connected: bool
    #: The host:port of each connected node.
    nodes: tuple[str, ...] = ()
    #: The reason why the host is not connected, or None while it is connected.
    reason: str | None = None
