"""The stream transport, which chooses the InvokeStream for each attempt.

The *primary stream* goes to a configured address, takes any call, and receives routes. *Direct
streams* go to the nodes that own the called actors.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from .callstream import CallStream
from .connectionconfig import ConnectionConfig
from .directstreams import DirectStreams
from .errors import CallError
from .pin import Pin, PinTarget
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    InvokeRequest,
    InvokeResponse,
    InvokeStreamResponse,
)
from .routetable import RouteTable
from .transport import Nodes, is_unauthenticated, note_possible_run


class StreamTransport:
    """Sends calls over streams. Calls made in the same event loop iteration share a message."""

    def __init__(self, nodes: Nodes, access: ConnectionConfig, *, routing: bool) -> None:
        self._nodes = nodes
        self._routing = routing
        self._primary = _PrimaryStreams(nodes, access, routing, self._routes_changed)
        self._direct = DirectStreams(access)
        #: The table against which the direct streams were last checked.
        self._checked: RouteTable | None = None

    async def invoke(
        self, request: InvokeRequest, deadline: float, pin: Pin | None = None
    ) -> InvokeResponse:
        if pin is None or not self._routing:
            return await self._primary.invoke(request, deadline)
        target = pin.target or self._choose(request, pin)
        pin.acquire(target)
        try:
            return await target.invoke(request, deadline)
        except CallError:
            pin.needs_primary |= not target.takes_calls()
            raise
        finally:
            pin.release()

    async def close(self) -> None:
        await asyncio.gather(self._primary.close(), self._direct.close())

    def _choose(self, request: InvokeRequest, pin: Pin) -> PinTarget:
        """Chooses the stream for an actor that has no calls in flight."""
        table = self._primary.table()
        if table is not None and not pin.needs_primary:
            if table is not self._checked:
                self._routes_changed()
            owner = table.owner_of(request.actor)
            if owner is not None and (direct := self._direct.ready(owner)) is not None:
                return direct
        return _PrimaryTarget(self._primary, self._nodes, self._nodes.address, request)

    def _routes_changed(self) -> None:
        self._checked = self._primary.table()
        if self._checked is not None:
            self._direct.retain(self._checked)


@dataclass(slots=True)
class _PrimaryTarget:
    """The primary stream, for as long as the client uses `address`."""

    streams: _PrimaryStreams
    nodes: Nodes
    address: str
    first_call: InvokeRequest

    def takes_calls(self) -> bool:
        if self.address == self.nodes.address:
            return True
        # After a failover, calls move on at once if the client has never had routes. So do calls
        # without a key: they may be for a pool, where one long job must not hold up the others.
        return not self.streams.had_routes or not self.first_call.actor.key

    def invoke(self, request: InvokeRequest, deadline: float) -> Awaitable[InvokeResponse]:
        return self.streams.invoke(request, deadline)


@dataclass(slots=True)
class _RouteListener:
    """Collects the routes of one stream. Each stream has its own table, because a node sends only
    changes, and a client may fail back to a stream that is still open.
    """

    on_change: Callable[[], None]
    table: RouteTable | None = None

    def received(self, response: InvokeStreamResponse) -> None:
        if response.HasField("routes") and response.HasField("identity"):
            self.table = self.table or RouteTable()
            self.table.update(response.routes, response.identity)
            self.on_change()

    def ended(self) -> None:
        self.table = None


class _PrimaryStreams:
    """The streams to configured addresses, with failover and token renewal."""

    def __init__(
        self, nodes: Nodes, access: ConnectionConfig, routing: bool, on_routes: Callable[[], None]
    ) -> None:
        self._routing = routing
        self._on_routes = on_routes
        #: True once any stream has received routes.
        self.had_routes = False
        #: The routes of each stream in `_streams`.
        self._routes: dict[str, _RouteListener] = {}
        self._nodes = nodes
        self._access = access
        #: The streams by address. After a failover, the old stream stays open for its calls in
        #: flight.
        self._streams: dict[str, CallStream] = {}
        #: Streams with an outdated token, which stay open for their calls in flight.
        self._left: list[CallStream] = []

    def table(self) -> RouteTable | None:
        """Returns the routes of the current stream, if it has received any."""
        routes = self._routes.get(self._nodes.address)
        return None if routes is None else routes.table

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        stream = self._stream()
        try:
            return await self._invoke(stream, request, deadline)
        except CallError as error:
            if not is_unauthenticated(error) or not self._renewed(stream):
                raise
            may_have_run = error is stream.broken
        try:
            return await self._invoke(self._stream(), request, deadline)
        except CallError as error:
            if may_have_run:
                note_possible_run(error)
            raise

    def _stream(self) -> CallStream:
        address = self._nodes.address
        stream = self._streams.get(address)
        if stream is None or stream.broken is not None:
            stream = self._open(address, self._access.metadata())
        return stream

    def _open(self, address: str, metadata: Any) -> CallStream:
        routes = self._routes[address] = _RouteListener(self._received_routes)
        stream = CallStream(address, self._access, metadata, routes, failover=self._nodes.many)
        if self._routing:
            stream.send_buffer.batch(0).want_routes = True
        self._streams[address] = stream
        return stream

    def _received_routes(self) -> None:
        self.had_routes = True
        self._on_routes()

    def _renewed(self, old: CallStream) -> bool:
        """Opens a new stream if the token has changed since `old` was opened. Returns True if the
        token has changed, because a rejected call is then worth retrying.
        """
        now = self._streams[old.address]
        if now is old and self._access.renews:
            metadata = self._access.metadata()
            if metadata != old.metadata:
                now = self._open(old.address, metadata)
                self._left = [one for one in (*self._left, old) if one.broken is None]
                old.retire()
        return bool(now.metadata != old.metadata)

    async def _invoke(
        self, stream: CallStream, request: InvokeRequest, deadline: float
    ) -> InvokeResponse:
        try:
            return await stream.invoke(request, deadline)
        except CallError as error:
            self._nodes.failed(stream.address, error)
            raise

    async def close(self) -> None:
        streams = [*self._streams.values(), *self._left]
        await asyncio.gather(*(stream.close() for stream in streams))
