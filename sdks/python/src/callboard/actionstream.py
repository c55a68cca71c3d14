"""Reads the messages of a streaming action.

The call is retried like any other until its first item arrives. After that, a retry would repeat
messages, so every error is raised to the reader.
"""

from collections.abc import AsyncGenerator
from typing import Any, TypeVar

from .definition import ActionDef
from .errors import CallError
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    InvokeRequest,
    StreamActionRequest,
    StreamActionResponse,
)
from .protocol.callboard.gateway.v1.gateway_rpc import GatewayService
from .ref import CallOptions, read_reply, report_reply_metadata
from .retries import GRACE_SECONDS, age, retried
from .runningturn import timeout_millis
from .transport import ServerStream, UnaryTransport, connection_lost

Rep = TypeVar("Rep")


async def read_action(
    transport: UnaryTransport,
    request: InvokeRequest,
    action: ActionDef[Any, Rep],
    options: CallOptions,
    default_timeout: float,
) -> AsyncGenerator[Rep]:
    """Yields the messages of one call until its turn has committed."""
    timeout = timeout_millis(options.get("timeout")) / 1000 or default_timeout

    async def attempt(_: float, remaining: float) -> tuple[ServerStream, StreamActionResponse]:
        request.timeout_ms = max(1, round(remaining * 1000))
        request.age_ms = age(request)
        call = StreamActionRequest(call=request)
        stream = transport.stream(GatewayService.STREAM_ACTION, call, remaining + GRACE_SECONDS)
        try:
            return stream, await _item(stream)
        except BaseException:
            stream.cancel()
            raise

    stream, item = await retried(attempt, timeout, request.request_id)
    try:
        while item.HasField("message"):
            report_reply_metadata(options, item.message.metadata)
            yield read_reply(action, item.message.payload)
            item = await _item(stream)
        report_reply_metadata(options, item.end.metadata)
    except CallError as error:
        error.request_id = request.request_id
        raise
    finally:
        stream.cancel()


async def _item(stream: ServerStream) -> StreamActionResponse:
    """Returns the next message or the end-of-stream item."""
    while True:
        item: StreamActionResponse | None = await stream.read()
        if item is None:
            raise connection_lost(
                "the node closed the stream before it was complete; the call may have run"
            )
        if item.WhichOneof("item"):
            return item
