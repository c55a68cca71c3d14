"""Transports for a client's calls: one shared stream, or one unary RPC per call.

Any node accepts any call. A client uses one node until it fails, and then moves to the next.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Any, Protocol

import grpc.aio

from .channel import SendBuffer
from .connectionconfig import ConnectionConfig
from .errors import CallError, Code, Retry
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    InvokeRequest,
    InvokeResponse,
    InvokeStreamRequest,
    InvokeStreamResponse,
    StreamReply,
)
from .protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from .rpcstatus import call_error

#: The tolerance for timing differences: the node may see a deadline expire up to this many seconds
#: before the client does.
CLOCK_SKEW_SECONDS = 0.1


#: How long to wait for the node to close its side of a stream.
CLOSE_SECONDS = 0.5


class Transport(Protocol):
    """Sends one attempt of a call. Owned by one client and used on one event loop."""

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        """Returns the response. Raises `CallError` on failure or at `deadline` (loop time)."""

    async def close(self) -> None:
        """Closes the connections. Calls in flight fail."""


def deadline_exceeded(last: CallError | None = None) -> CallError:
    """Returns the error for a call whose deadline has passed."""
    why = f"; the last attempt failed: {last}" if last is not None else ""
    return CallError(
        Code.DEADLINE_EXCEEDED,
        "DEADLINE_EXCEEDED",
        "no reply within the timeout; the action may have run, "
        f"retry only with the same idempotency key{why}",
        retry=Retry.SAME_ID,
    )


def connection_lost(why: str) -> CallError:
    """Returns the error for a call whose connection broke before the reply."""
    return CallError(Code.UNAVAILABLE, "CONNECTION_LOST", why, retry=Retry.SAME_ID)


def client_closed() -> CallError:
    """Returns the error for a call in flight when its client is closed."""
    return CallError(Code.CANCELLED, "CANCELLED", "the client was closed")


#: The reasons of errors that did not come from a node. gRPC reports UNAVAILABLE for a unary call
#: without a connection.
NO_ANSWER = frozenset({"CONNECTION_LOST", "UNAVAILABLE"})

#: The reasons of errors that are specific to one node, and trigger failover.
_FAILOVER_REASONS = NO_ANSWER | {"LEASE_LOST", "NOT_OWNER", "SHUTTING_DOWN", "STORE_UNAVAILABLE"}


def _refused(error: CallError) -> bool:
    """Returns whether the node rejected the caller's credentials."""
    return error.reason == "UNAUTHENTICATED" and not error.from_actor


class Nodes:
    """A client's node addresses and its current node. The initial node is chosen at random to
    spread the load.
    """

    def __init__(self, addresses: Sequence[str]) -> None:
        self._addresses = addresses
        self._current = random.randrange(len(addresses))

    @property
    def address(self) -> str:
        """The node in use."""
        return self._addresses[self._current]

    @property
    def many(self) -> bool:
        """True if there is another node to fail over to."""
        return len(self._addresses) > 1

    def failed(self, address: str, error: CallError) -> None:
        """Moves to the next node if `error`, which came from `address`, is specific to
        that node.
        """
        own = error.reason in _FAILOVER_REASONS and not error.from_actor
        # Many calls fail together when a node stops. Only the first failure switches to the next
        # node.
        if own and address == self.address:
            self._current = (self._current + 1) % len(self._addresses)


class UnaryTransport:
    """Sends each call as a separate RPC."""

    def __init__(self, nodes: Nodes, access: ConnectionConfig) -> None:
        self._nodes = nodes
        self._access = access
        self._channels: dict[str, grpc.aio.Channel] = {}

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        remaining = max(0.0, deadline - asyncio.get_running_loop().time())
        response: InvokeResponse = await self.call(GatewayService.INVOKE, request, remaining)
        return response

    async def call(self, rpc: Any, request: Any, timeout: float) -> Any:
        """Makes one attempt of a unary RPC on the current node. Raises `CallError`."""
        metadata = self._access.metadata()
        address, channel = self._channel()
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        try:
            return await rpc.unary(channel)(request, timeout=timeout, metadata=metadata)
        except grpc.aio.AioRpcError as error:
            facts = call_error(error, getattr(request, "request_id", ""))
            self._nodes.failed(address, facts)
            # The gRPC library of the client or the node may detect the timeout first. Its error
            # does not say whether a retry is safe, so raise the SDK's timeout error instead.
            late = loop.time() >= deadline - CLOCK_SKEW_SECONDS
            bare = facts.reason == "DEADLINE_EXCEEDED" and facts.retry == Retry.NEVER
            if bare or (late and facts.reason == "CANCELLED"):
                raise deadline_exceeded() from None
            raise facts from None

    def stream(self, rpc: Any, request: Any, timeout: float | None = None) -> ServerStream:
        """Opens a server-streaming RPC on the current node."""
        metadata = self._access.metadata()
        address, channel = self._channel()
        call = rpc.server_stream(channel)(request, timeout=timeout, metadata=metadata)
        return ServerStream(self._nodes, address, call, self._access.renews)

    def _channel(self) -> tuple[str, grpc.aio.Channel]:
        address = self._nodes.address
        channel = self._channels.get(address)
        if channel is None:
            channel = self._access.open(address, failover=self._nodes.many)
            self._channels[address] = channel
        return address, channel

    async def close(self) -> None:
        for channel in self._channels.values():
            await channel.close()


class ServerStream:
    """The response stream of a server-streaming RPC."""

    def __init__(self, nodes: Nodes, address: str, call: Any, renews: bool) -> None:
        self._nodes = nodes
        self._address = address
        self._call = call
        self._renews = renews
        self._accepted = False
        self._ended = False

    async def read(self) -> Any:
        """Returns the next message, or None if either side ended the stream. Raises `CallError` if
        the stream breaks.
        """
        try:
            item = await self._call.read()
        except grpc.aio.AioRpcError as error:
            facts = call_error(error)
            self._nodes.failed(self._address, facts)
            if self._accepted and self._renews and _refused(facts):
                raise connection_lost(f"the token has expired or was revoked: {facts}") from None
            raise facts from None
        except asyncio.CancelledError:
            if self._ended:
                return None
            raise
        if item is None:  # gRPC returns None for bytes that it cannot decode
            raise connection_lost("the node sent a message that cannot be decoded")
        self._accepted = True
        return None if item is grpc.aio.EOF else item

    def cancel(self) -> None:
        """Cancels the stream. A pending `read` returns None."""
        self._ended = True
        self._call.cancel()


class _Stream:
    """One InvokeStream and the calls in flight on it."""

    def __init__(
        self, address: str, access: ConnectionConfig, metadata: Any, failover: bool
    ) -> None:
        self.address = address
        #: The authentication metadata with which the stream was opened.
        self.metadata = metadata
        self.send_buffer: SendBuffer[InvokeStreamRequest] = SendBuffer(InvokeStreamRequest)
        self.pending: dict[int, asyncio.Future[InvokeResponse]] = {}
        self.broken: CallError | None = None
        self._left = False
        #: True once any data has reached the node.
        self._reached = False
        self._next_id = 1
        self._channel = access.open(address, failover=failover)
        self._task = asyncio.create_task(self._run())

    def start(self, request: InvokeRequest) -> tuple[int, asyncio.Future[InvokeResponse]]:
        """Sends a call with the next batch."""
        stream_id = self._next_id
        self._next_id += 1
        future: asyncio.Future[InvokeResponse] = asyncio.get_running_loop().create_future()
        self.pending[stream_id] = future
        call = self.send_buffer.batch(len(request.payload.data) + 128).calls.add()
        call.stream_id = stream_id
        call.call.CopyFrom(request)
        return stream_id, future

    def cancel(self, stream_id: int) -> None:
        """Asks the node to cancel a call."""
        if self.broken is None:
            self.send_buffer.batch(8).cancels.append(stream_id)

    def retire(self) -> None:
        """Marks the stream to be closed once its calls have completed."""
        self._left = True
        self.close_if_idle()

    def close_if_idle(self) -> None:
        """Closes a retired stream if it has no more calls."""
        if self._left and not self.pending:
            self.send_buffer.close()

    async def _run(self) -> None:
        call: Any = GatewayService.INVOKE_STREAM.stream(self._channel)(metadata=self.metadata)
        pump = asyncio.create_task(self._send(call))
        reason = connection_lost("the node closed the stream; the call may have run")
        try:
            while True:
                response: InvokeStreamResponse = await call.read()
                if response is grpc.aio.EOF:
                    break
                if response is None:  # gRPC returns None for bytes that it cannot decode
                    reason = connection_lost("the node sent a message that cannot be decoded")
                    break
                self._reached = True  # a reply may arrive before its write completes
                for reply in response.replies:
                    self._answer(reply)
            if self.send_buffer.closed:  # the stream may end before the last write completes
                await asyncio.wait({pump}, timeout=CLOSE_SECONDS)
        except grpc.aio.AioRpcError as error:
            reason = call_error(error)
            if reason.code not in (Code.UNAUTHENTICATED, Code.PERMISSION_DENIED):
                reason = connection_lost(f"the connection to the node failed: {reason}")
        except asyncio.CancelledError:
            reason = client_closed()
            raise
        finally:
            self._fail(reason)
            pump.cancel()
            await asyncio.gather(pump, return_exceptions=True)
            await self._channel.close()

    def _answer(self, reply: StreamReply) -> None:
        future = self.pending.pop(reply.stream_id, None)
        if future is None or future.done():
            return
        if reply.HasField("error"):
            future.set_exception(CallError.from_proto(reply.error))
        else:
            future.set_result(reply.response)

    async def _send(self, call: Any) -> None:
        async def write(batch: InvokeStreamRequest) -> None:
            await call.write(batch)
            self._reached = True

        await self.send_buffer.pump(write)
        await call.done_writing()

    def _fail(self, reason: CallError) -> None:
        self.broken = reason
        for future in self.pending.values():
            if not future.done():
                future.set_exception(reason)
        self.pending.clear()

    async def close(self) -> None:
        """Closes the stream and fails its calls. Closes gracefully if the node is reachable,
        because gRPC logs errors for streams that outlive their event loop.
        """
        if self._reached and self.broken is None:
            for stream_id, future in self.pending.items():
                self.cancel(stream_id)
                if not future.done():
                    future.set_exception(client_closed())
            self.pending.clear()
            self.send_buffer.close()
            await asyncio.wait({self._task}, timeout=CLOSE_SECONDS)
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        if self.broken is None:  # the task had not begun
            self._fail(client_closed())
            await self._channel.close()


class StreamTransport:
    """Sends all calls over one stream to the current node. Calls made in the same event loop
    iteration share a message.
    """

    def __init__(self, nodes: Nodes, access: ConnectionConfig) -> None:
        self._nodes = nodes
        self._access = access
        #: The streams by address. After a failover, the old stream stays open for its calls in
        #: flight.
        self._streams: dict[str, _Stream] = {}
        #: Streams with an outdated token, which stay open for their calls in flight.
        self._left: list[_Stream] = []

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        stream = self._stream()
        try:
            return await self._invoke(stream, request, deadline)
        except CallError as error:
            if not _refused(error) or not self._renewed(stream):
                raise
        return await self._invoke(self._stream(), request, deadline)

    def _stream(self) -> _Stream:
        address = self._nodes.address
        stream = self._streams.get(address)
        if stream is None or stream.broken is not None:
            stream = self._open(address, self._access.metadata())
        return stream

    def _open(self, address: str, metadata: Any) -> _Stream:
        stream = _Stream(address, self._access, metadata, self._nodes.many)
        self._streams[address] = stream
        return stream

    def _renewed(self, old: _Stream) -> bool:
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
        self, stream: _Stream, request: InvokeRequest, deadline: float
    ) -> InvokeResponse:
        stream_id, future = stream.start(request)
        timer = asyncio.get_running_loop().call_at(deadline, _expire, future)
        try:
            return await future
        except CallError as error:
            error.request_id = request.request_id
            self._nodes.failed(stream.address, error)
            raise
        finally:
            timer.cancel()
            # If the call is still pending, the caller was cancelled or the call's deadline passed.
            if stream.pending.pop(stream_id, None) is not None:
                stream.cancel(stream_id)
            stream.close_if_idle()

    async def close(self) -> None:
        streams = [*self._streams.values(), *self._left]
        await asyncio.gather(*(stream.close() for stream in streams))


def _expire(future: asyncio.Future[InvokeResponse]) -> None:
    if not future.done():
        future.set_exception(deadline_exceeded())
