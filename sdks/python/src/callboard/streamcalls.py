"""The stream writers of a turn or a step, and the nested calls that carry their values."""

import asyncio
import functools
import hashlib
from collections import Counter
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

from . import jsonvalue
from .callids import FIRST_WRITE_INDEX
from .codec import JSON
from .errors import CallError, Code
from .ids import ActorId
from .protocol.callboard.host.v1.host_pb2 import TurnCallResult
from .sideeffects import fill_target
from .streamwriter import StreamWriter
from .turnprotocols import Link

#: The longest name that is used as a part. The rest of the node's 512 bytes is for a suffix.
NAME_BYTES_MAX = 500


class StreamSink(Protocol):
    """Carries writes to the node."""

    loop: asyncio.AbstractEventLoop

    async def write(self, stream: ActorId, argument: bytes) -> bool:
        """Calls the stream's action `write`, and returns whether the stream is stopped."""


Sink = TypeVar("Sink", bound=StreamSink)


class StreamCalls:
    """The writes of one turn or execution."""

    def __init__(
        self,
        link: Link,
        turn_id: int,
        loop: asyncio.AbstractEventLoop,
        heartbeat: Callable[[], None] | None = None,
    ) -> None:
        self.loop = loop
        self._link = link
        self._turn_id = turn_id
        self._heartbeat = heartbeat
        self._next_index = FIRST_WRITE_INDEX
        self._pending: dict[int, asyncio.Future[TurnCallResult]] = {}

    async def write(self, stream: ActorId, argument: bytes) -> bool:
        """Calls the stream's action `write`, and returns whether the stream is stopped."""
        if self._heartbeat is not None:
            self._heartbeat()
        index = self._next_index
        self._next_index += 1
        # Without a link, the host cancels the turn, and with it this wait.
        if (frame := self._link.frame(len(argument))) is not None:
            call = frame.call
            call.turn_id = self._turn_id
            call.call_index = index
            call.action = "write"
            call.payload.content_type = JSON
            call.payload.data = argument
            fill_target(call.target, stream)
        self._pending[index] = self.loop.create_future()
        try:
            result = await self._pending[index]
        finally:
            del self._pending[index]
        if result.HasField("error"):
            raise CallError.from_proto(result.error)
        return bool(jsonvalue.loads(result.reply.data)["stopped"])

    def answer(self, result: TurnCallResult) -> None:
        """Completes a write. Ignores the results of other calls."""
        future = self._pending.get(result.call_index)
        if future is not None and not future.done():
            future.set_result(result)

    def interrupt(self) -> None:
        """Fails the pending writes, because the turn has ended."""
        error = CallError(Code.CANCELLED, "CANCELLED", "the turn has ended").to_proto()
        for index in self._pending:
            self.answer(TurnCallResult(call_index=index, error=error))


class StreamWriters(Generic[Sink]):
    """The writers of one attempt of a turn or a step. None of them outlives the attempt."""

    def __init__(self, calls: Sink) -> None:
        self.calls = calls
        self._writers: list[StreamWriter] = []
        self._counts: Counter[tuple[ActorId, str]] = Counter()
        self._is_cancelled = False

    def open(self, stream: ActorId, name: str) -> StreamWriter:
        """Returns a writer. `name` must be the same in every attempt."""
        if len(name.encode()) > NAME_BYTES_MAX:
            name = hashlib.sha256(name.encode()).hexdigest()
        self._counts[stream, name] += 1
        number = self._counts[stream, name]
        part = name if number == 1 else f"{name}#{number}"
        writer = StreamWriter(functools.partial(self.calls.write, stream), part, self.calls.loop)
        self._writers.append(writer)
        if self._is_cancelled:
            self.calls.loop.call_soon_threadsafe(self.cancel)
        return writer

    async def close(self) -> None:
        """Closes the writers that the user's code left open. Raises `CallError`."""
        for writer in self._writers:
            await writer.close()

    def cancel(self) -> None:
        """Drops the queued values. Every further use of a writer raises `CancelledError`."""
        self._is_cancelled = True
        for writer in self._writers:
            writer._discard(asyncio.CancelledError())
