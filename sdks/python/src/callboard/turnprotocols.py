"""The interfaces through which a running turn uses its executor, its session and its stream.

The implementations import `runningturn`, so that module depends on these protocols instead.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Protocol

from .definition import ActorDef
from .protocol.callboard.host.v1.host_pb2 import HostFrame
from .threads import Threads


class Link(Protocol):
    """The destination for the frames of turns: a session with a node, or the test kit."""

    #: The peer's size limits in bytes for a reply, a state and a whole result. 0 means no limit.
    payload_bytes_max: int
    state_bytes_max: int
    message_bytes_max: int
    #: The highest minor protocol version that the peer supports.
    protocol_minor: int

    @property
    def server(self) -> str:
        """host:port of the node; empty in the test kit."""

    def frame(self, size: int) -> HostFrame | None:
        """Adds a frame of about `size` bytes to the outgoing batch. Returns None if the link is
        broken.
        """


class TurnSource(Protocol):
    """The origin of a turn. Implemented by `TurnTracker`."""

    link: Link

    def alive(self, turn_ids: list[int]) -> None:
        """Sends a heartbeat for these turns."""


class TurnRuntime(Protocol):
    """The services that a host provides to a turn. Implemented by `Executor`."""

    #: Returns the Unix time in seconds.
    clock: Callable[[], float]
    loop: asyncio.AbstractEventLoop
    #: The id of the event loop's thread.
    thread: int
    threads: Threads

    def definition(self, actor_type: str) -> ActorDef[Any]:
        """Returns the definition of an actor type that the host runs."""

    def servers(self) -> set[str]:
        """Returns the addresses of the connected nodes."""


class StreamWindow(Protocol):
    """The flow control of a streaming action. Implemented by `TurnStream`."""

    #: True while a message waits for its reader.
    held: bool

    def grant(self, size: int) -> None:
        """Adds bytes to the window."""
