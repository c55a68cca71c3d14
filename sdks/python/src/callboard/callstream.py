"""One InvokeStream on its own connection."""

import asyncio
from typing import Any, Protocol

import grpc.aio

from .channel import SendBuffer
from .connectionconfig import ConnectionConfig
from .errors import CallError, Code
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    InvokeRequest,
    InvokeResponse,
    InvokeStreamRequest,
    InvokeStreamResponse,
    StreamReply,
)
from .protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from .rpcstatus import call_error
from .transport import client_closed, connection_lost, deadline_exceeded

#: How long to wait for the node to close its side of a stream.
CLOSE_SECONDS = 0.5


class StreamListener(Protocol):
    """Receives the events of a stream."""

    def received(self, response: InvokeStreamResponse) -> None:
        """Called for each message, after its replies were delivered."""

    def ended(self) -> None:
        """Called once when the stream has ended."""


class CallStream:
    """One InvokeStream and the calls in flight on it."""

    def __init__(
        self,
        address: str,
        access: ConnectionConfig,
        metadata: Any,
        listener: StreamListener,
        *,
        failover: bool,
        direct: bool = False,
    ) -> None:
        self._listener = listener
        #: True to report every status as a lost connection, so that calls are retried elsewhere.
        self._direct = direct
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

    def connected(self) -> bool:
        """Returns whether the connection is established and has not received GOAWAY."""
        return self._channel.get_state() is grpc.ChannelConnectivity.READY

    async def invoke(self, request: InvokeRequest, deadline: float) -> InvokeResponse:
        """See `Transport.invoke`."""
        stream_id, future = self._start(request)
        timer = asyncio.get_running_loop().call_at(deadline, _expire, future)
        try:
            return await future
        except CallError as error:
            error.request_id = request.request_id
            raise
        finally:
            timer.cancel()
            # If the call is still pending, the caller was cancelled or the call's deadline passed.
            if self.pending.pop(stream_id, None) is not None:
                self.cancel(stream_id)
            self.close_if_idle()

    def _start(self, request: InvokeRequest) -> tuple[int, asyncio.Future[InvokeResponse]]:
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
                self._listener.received(response)
            if self.send_buffer.closed:  # the stream may end before the last write completes
                await asyncio.wait({pump}, timeout=CLOSE_SECONDS)
        except grpc.aio.AioRpcError as error:
            reason = call_error(error)
            if self._direct or reason.code not in (Code.UNAUTHENTICATED, Code.PERMISSION_DENIED):
                reason = connection_lost(f"the connection to the node failed: {reason}")
        except asyncio.CancelledError:
            reason = client_closed()
            raise
        finally:
            self.fail(reason)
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

    def fail(self, reason: CallError) -> None:
        """Marks the stream as broken and fails its calls, unless it is broken already."""
        if self.broken is not None:
            return
        self.broken = reason
        for future in self.pending.values():
            if not future.done():
                future.set_exception(reason)
        self.pending.clear()
        self._listener.ended()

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
        # The task may have been cancelled before it began, or during its cleanup.
        self.fail(client_closed())
        await self._channel.close()


def _expire(future: asyncio.Future[InvokeResponse]) -> None:
    if not future.done():
        future.set_exception(deadline_exceeded())
