"""The streams of live queries and followed logs, which subscribe again after a failure."""

import asyncio
from collections.abc import AsyncGenerator, Callable

from .backoff import Backoff
from .errors import CallError
from .protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest, StreamActionRequest
from .protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from .protocol.callboard.type.v1.type_pb2 import Payload
from .retries import AGAIN, GRACE_SECONDS, retried
from .transport import (
    ServerStream,
    UnaryTransport,
    client_closed,
    connection_lost,
    deadline_exceeded,
)

#: The longest delay before a broken stream is opened again, in seconds.
RESUBSCRIBE_SECONDS_MAX = 2.0
#: The reasons that gRPC reports when a proxy resets a stream, as many do with an idle one.
_RESET_REASONS = ("INTERNAL", "CANCELLED")


class LiveStreams:
    """The live streams of one client, until it disconnects."""

    def __init__(self, transport: Callable[[], UnaryTransport]) -> None:
        self._transport = transport
        self._open: set[ServerStream] = set()
        self._closed = False

    def close(self) -> None:
        """Fails all readers with CANCELLED."""
        self._closed = True
        for stream in self._open:
            stream.cancel()

    async def read(
        self, request: Callable[[], InvokeRequest], timeout: float
    ) -> AsyncGenerator[Payload]:
        """Yields messages until an error that is not retryable. `request` is called for each
        attempt. Only the first message must arrive within `timeout`, to reveal a wrong address.
        """
        stream, message = await retried(lambda _, left: self._begin(request(), left), timeout, "")
        try:
            while True:
                yield message
                try:
                    message = await self._next(stream)
                except CallError as error:
                    self._end(stream)
                    if error.reason in _RESET_REASONS and not self._closed:
                        error = connection_lost(f"the stream was reset: {error}")
                    stream, message = await self._resume(request, timeout, error)
        finally:
            self._end(stream)

    async def _resume(
        self, request: Callable[[], InvokeRequest], timeout: float, last: CallError
    ) -> tuple[ServerStream, Payload]:
        backoff = Backoff(most=RESUBSCRIBE_SECONDS_MAX)
        while last.retry in AGAIN:
            await asyncio.sleep(max(backoff.next(), last.retry_after))
            try:
                return await self._begin(request(), timeout)
            except CallError as error:
                last = error
        raise last

    async def _begin(self, request: InvokeRequest, timeout: float) -> tuple[ServerStream, Payload]:
        if self._closed:
            raise client_closed()
        request.timeout_ms = max(1, round(timeout * 1000))
        call = StreamActionRequest(call=request)
        stream = self._transport().stream(GatewayService.STREAM_ACTION, call)
        self._open.add(stream)
        try:
            return stream, await asyncio.wait_for(self._next(stream), timeout + GRACE_SECONDS)
        except BaseException as error:
            self._end(stream)
            if isinstance(error, asyncio.TimeoutError):
                raise deadline_exceeded() from None
            raise

    async def _next(self, stream: ServerStream) -> Payload:
        while (item := await stream.read()) is not None:
            if item.HasField("message"):
                payload: Payload = item.message.payload
                return payload
            if item.HasField("end"):
                # Only actions end. Subscribing again would run the action again.
                raise TypeError("only a query can be watched, but this name belongs to an action")
        raise client_closed() if self._closed else connection_lost("the node closed the stream")

    def _end(self, stream: ServerStream) -> None:
        self._open.discard(stream)
        stream.cancel()
