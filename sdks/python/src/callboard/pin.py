"""Keeps the ordered calls to one actor on one stream. On two, they could overtake each other."""

from collections.abc import Awaitable
from dataclasses import dataclass
from typing import Protocol

from .protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest, InvokeResponse


class PinTarget(Protocol):
    """A stream to which an actor can be pinned."""

    def takes_calls(self) -> bool:
        """Returns whether the stream takes new calls."""

    def invoke(self, request: InvokeRequest, deadline: float) -> Awaitable[InvokeResponse]:
        """See `Transport.invoke`."""


@dataclass(slots=True)
class Pin:
    """The stream on which an actor's calls are in flight. It lives as long as their call queue."""

    #: None while no call is in flight.
    target: PinTarget | None = None
    in_flight: int = 0
    #: True if a stream has failed a call, whose retry must use the primary stream.
    needs_primary: bool = False

    def blocked(self) -> bool:
        """Returns whether further calls must wait until the calls in flight have ended."""
        return self.target is not None and not self.target.takes_calls()

    def acquire(self, target: PinTarget) -> None:
        """Records that a call is sent on `target`."""
        self.target = target
        self.in_flight += 1
        self.needs_primary = False

    def release(self) -> None:
        """Records that a call is no longer in flight."""
        self.in_flight -= 1
        if not self.in_flight:
            self.target = None
