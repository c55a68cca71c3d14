"""Channel subscriptions for clients."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from types import TracebackType
from typing import Any

from . import jsonvalue
from .backoff import RECONNECT_SECONDS_MAX, Backoff
from .codec import any_value, struct_value
from .errors import CallError, Retry
from .ids import ActorId
from .protocol.callboard.gateway.v1.gateway_pb2 import (
    ChannelMessage,
    SubscribeRequest,
    SubscribeResponse,
)
from .transport import ServerStream


@dataclass(frozen=True, slots=True)
class Published:
    """The result of publishing a message."""

    request_id: str
    #: The number of actor types that subscribe to the channel.
    types: int


@dataclass(frozen=True, slots=True)
class Message:
    """A message received from a channel."""

    channel: str
    #: The message's id, which is the same if it is delivered twice.
    id: str
    #: A JSON value, a protobuf message whose type is imported in this process, bytes for any other
    #: content, or None.
    message: Any
    metadata: dict[str, str]
    #: The actor that published the message, or None if a client did.
    source: ActorId | None
    published_at: datetime


@dataclass(frozen=True, slots=True)
class Missed:
    """Reports that messages were lost, because the subscriber was too slow or disconnected for too
    long.
    """

    #: The number of lost messages, or 0 if unknown.
    messages: int


class Subscription:
    """A stream of new channel messages: `async with client.subscribe("news") as news`, then
    `async for item in news`. Each message arrives at least once, or a `Missed` item marks the gap.

    If the stream breaks, the subscription reconnects and resumes, on another node if necessary.
    Errors that cannot be retried are raised as `CallError`.
    """

    def __init__(
        self,
        open_stream: Callable[[SubscribeRequest], ServerStream],
        system: str,
        channels: Sequence[str],
        resume_token: str,
    ) -> None:
        self._open = open_stream
        self._request = SubscribeRequest(
            system=system, channels=channels, resume_token=resume_token, as_json_text=True
        )
        self._stream: ServerStream | None = None
        self._backoff = Backoff(most=RECONNECT_SECONDS_MAX)
        self._first: Message | Missed | None = None
        self._closed = False

    @property
    def resume_token(self) -> str:
        """The current position. Pass it to `subscribe` to continue from here. Empty until the node
        has responded.
        """
        return self._request.resume_token

    async def __aenter__(self) -> Subscription:
        """Waits until the subscription is established, so that no later message is missed."""
        self._first = await self._next(wanted=False)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        await self.close()

    def __aiter__(self) -> Subscription:
        return self

    async def __anext__(self) -> Message | Missed:
        if self._first is not None:
            first, self._first = self._first, None
            return first
        item = await self._next(wanted=True)
        if item is None:
            raise StopAsyncIteration
        return item

    async def close(self) -> None:
        """Ends the subscription."""
        self._closed = True
        self._drop()

    async def _next(self, wanted: bool) -> Message | Missed | None:
        """Returns the next item, or None once closed. If `wanted` is false, returns after the first
        response even if it has no item.
        """
        while not self._closed:
            try:
                if self._stream is None:
                    self._stream = self._open(self._request)
                response = await self._stream.read()
            except CallError as error:
                self._drop()
                if error.retry not in (Retry.SAFE, Retry.SAME_ID):
                    raise
                await asyncio.sleep(max(self._backoff.next(), error.retry_after))
                continue
            if response is None:
                self._drop()
                await asyncio.sleep(self._backoff.next())
                continue
            item = self._take(response)
            if item is not None or not wanted:
                return item
        return None

    def _take(self, response: SubscribeResponse) -> Message | Missed | None:
        self._backoff.reset()
        kind = response.WhichOneof("item")
        if kind == "missed":
            return Missed(response.missed.messages)
        if kind == "message":
            self._request.resume_token = response.message.resume_token
            return _message(response.message)
        if kind == "subscribed":
            self._request.resume_token = response.subscribed.resume_token
        return None

    def _drop(self) -> None:
        if self._stream is not None:
            self._stream.cancel()
            self._stream = None


def _body(message: ChannelMessage) -> Any:
    match message.WhichOneof("body"):
        case "json_text":
            return jsonvalue.loads(message.json_text.encode())
        case "json":  # Older nodes do not support json_text.
            return struct_value(message.json)
        case _:
            return any_value(message.payload)


def _message(message: ChannelMessage) -> Message:
    source = message.source
    return Message(
        channel=message.channel,
        id=message.id,
        message=_body(message),
        metadata=dict(message.metadata),
        source=ActorId(source.type, source.key or source.type, source.system or "default")
        if message.HasField("source")
        else None,
        published_at=datetime.fromtimestamp(message.published_at_ms / 1000, UTC),
    )
