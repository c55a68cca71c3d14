"""Streams to the advertised addresses of the nodes that own actors."""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass

from . import logs
from .callstream import CallStream
from .connectionconfig import ConnectionConfig
from .errors import CallError
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    InvokeRequest,
    InvokeResponse,
    InvokeStreamResponse,
)
from .routetable import Owner, RouteTable
from .transport import connection_lost, is_node_failure, is_unauthenticated

LOG = logs.logger("callboard")

#: The maximum number of direct streams, including those that are connecting or finishing calls.
DIRECT_STREAMS_MAX = 128
#: How long a node has to confirm its identity on a new stream.
IDENTITY_SECONDS = 5.0
#: How long a stream may be silent while a reply is due, before the node is probed.
SILENCE_SECONDS = 1.0
#: How long the node has to respond to a probe.
PROBE_SECONDS = 3.0
#: A timer that is this late shows that the client was paused, and may have unread messages.
PAUSE_SECONDS = 0.25
#: The first and the longest delay before a node is tried again.
BACKOFF_SECONDS_MIN = 1.0
BACKOFF_SECONDS_MAX = 60.0
#: The largest fraction by which a delay is randomly shortened.
JITTER = 0.25


class DirectStream:
    """Takes calls from when the node has confirmed its identity until the first sign of trouble."""

    def __init__(
        self, owner: Owner, access: ConnectionConfig, on_retired: Callable[[bool], None]
    ) -> None:
        """`on_retired` is called once, with True if the stream has served a call."""
        access.check_plaintext(owner.address)
        self._owner = owner
        self._on_retired = on_retired
        self._loop = asyncio.get_running_loop()
        self._ready = self._retired = self._served = False
        #: Since when a message has been due. Cancelling a call does not reset it, or short timeouts
        #: would hide a dead node.
        self._due_since: float | None = None
        #: The number of probes since the last message.
        self._probes = 0
        self._finished = asyncio.Event()
        self._stream = CallStream(
            owner.address, access, access.metadata(), self, failover=True, direct=True
        )
        self._stream.send_buffer.batch(0).want_identity = True
        self._timer = self._loop.call_later(IDENTITY_SECONDS, self.retire)
        #: Completes when the connection is closed.
        self.closed = asyncio.create_task(self._close_when_finished())

    def takes_calls(self) -> bool:
        return self._ready and not self._retired and self._stream.connected()

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        if self._due_since is None:
            self._due_since = self._loop.time()
        try:
            response = await self._stream.invoke(request, deadline)
            self._served = True
            return response
        except CallError as error:
            self._served |= error.from_actor
            if is_unauthenticated(error):
                # This stream's token may have expired. The primary stream decides if that is final.
                self.retire()
                raise connection_lost(f"{self._owner.address} refused the token: {error}") from None
            if is_node_failure(error):
                self.retire()
            raise
        finally:
            self._finish_if_drained()

    def retire(self) -> None:
        """Stops taking calls, and closes the stream once its calls have ended."""
        if not self._retired:
            self._retired = True
            self._on_retired(self._served)
        self._finish_if_drained()

    def close(self) -> None:
        """Starts to close the stream. Its calls fail."""
        self.retire()
        self._finished.set()

    def received(self, response: InvokeStreamResponse) -> None:
        self._due_since = self._loop.time() if self._stream.pending else None
        if self._probes:
            self._probes = 0
            self._set_timer(SILENCE_SECONDS, self._check)
        if response.HasField("identity"):
            identity = response.identity
            owner = self._owner
            if identity.node_id != owner.node_id or identity.cluster_id != owner.cluster_id:
                self.retire()
            elif not self._ready:
                self._ready = True
                self._set_timer(SILENCE_SECONDS, self._check)

    def ended(self) -> None:
        self.retire()

    def _check(self) -> None:
        """Runs about once a second, to notice GOAWAY and silence."""
        if not self._stream.connected():
            self.retire()
        silent = 0.0 if self._due_since is None else self._loop.time() - self._due_since
        if silent < SILENCE_SECONDS:
            self._set_timer(SILENCE_SECONDS - silent, self._check)
        else:
            self._probe()

    def _probe(self) -> None:
        paused_after = self._loop.time() + PROBE_SECONDS + PAUSE_SECONDS

        def expired() -> None:
            # Only one pause is excused, so that a client that is always busy notices a dead node.
            if self._probes == 1 and self._loop.time() > paused_after:
                self._probe()
            else:
                self._stream.fail(connection_lost(f"{self._owner.address} does not respond"))

        self._probes += 1
        self._stream.send_buffer.batch(0).want_identity = True
        self._set_timer(PROBE_SECONDS, expired)

    def _set_timer(self, delay: float, callback: Callable[[], None]) -> None:
        self._timer.cancel()
        self._timer = self._loop.call_later(delay, callback)

    def _finish_if_drained(self) -> None:
        if self._retired and not self._stream.pending:
            self._finished.set()

    async def _close_when_finished(self) -> None:
        try:
            await self._finished.wait()
            await self._stream.close()
        finally:
            self._timer.cancel()


@dataclass(slots=True)
class _NodeState:
    stream: DirectStream | None = None
    backoff: float = 0.0
    not_before: float = 0.0

    def back_off(self, served: bool) -> None:
        self.stream = None
        doubled = 0.0 if served else min(BACKOFF_SECONDS_MAX, 2 * self.backoff)
        self.backoff = doubled or BACKOFF_SECONDS_MIN
        delay = self.backoff * random.uniform(1 - JITTER, 1)
        self.not_before = asyncio.get_running_loop().time() + delay


class DirectStreams:
    """Opens a client's direct streams on demand, and backs off from nodes that have failed."""

    def __init__(self, access: ConnectionConfig) -> None:
        self._access = access
        #: Has at most one entry for each node of the routing table.
        self._nodes: dict[Owner, _NodeState] = {}
        self._open: set[DirectStream] = set()

    def ready(self, owner: Owner) -> DirectStream | None:
        """Returns the stream to a node if it is ready. Otherwise, may open one for later calls."""
        node = self._nodes.get(owner)
        if node is None:
            node = self._nodes[owner] = _NodeState()
        if node.stream is not None:
            return node.stream if node.stream.takes_calls() else None
        now = asyncio.get_running_loop().time()
        if now >= node.not_before and len(self._open) < DIRECT_STREAMS_MAX:
            self._connect(owner, node)
        return None

    def retain(self, table: RouteTable) -> None:
        """Forgets the nodes that the table does not list, and retires their streams."""
        for owner in [owner for owner in self._nodes if not table.lists(owner)]:
            stream = self._nodes.pop(owner).stream
            if stream is not None:
                stream.retire()

    async def close(self) -> None:
        """Closes all streams. Their calls fail."""
        for stream in self._open:
            stream.close()
        if self._open:
            await asyncio.wait([stream.closed for stream in self._open])

    def _connect(self, owner: Owner, node: _NodeState) -> None:
        try:
            stream = node.stream = DirectStream(owner, self._access, node.back_off)
        except Exception as error:  # the token function may raise anything
            LOG.debug("cannot connect to %s, so its calls are forwarded: %s", owner.address, error)
            node.back_off(served=False)
        else:
            self._open.add(stream)
            stream.closed.add_done_callback(lambda _: self._open.discard(stream))
