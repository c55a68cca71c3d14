"""Live traces of completed turns."""

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from . import jsontext
from .errors import CallError
from .ids import ActorId
from .protocol.callboard.control.v1 import control_pb2
from .protocol.callboard.control.v1 import insight_pb2 as pb
from .protocol.callboard.type.v1 import type_pb2
from .retries import retried
from .transport import ServerStream, connection_lost

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class HostRef:
    """Identifies a host."""

    #: The id of the host's session with the node.
    session_id: int
    #: The id of the host process.
    instance_id: str
    #: The SDK and its version.
    sdk: str
    address: str
    #: The version of the host's code, or empty if it has none.
    version: str


@dataclass(frozen=True, slots=True)
class TracedValue:
    """An argument, a reply or a state in a trace."""

    #: The value's size in bytes.
    bytes: int
    #: True if the value exceeded the trace's size limit, so `json` and the payload's data are
    #: omitted.
    cut: bool
    #: The value as JSON, even for a protobuf message. None if the node cannot decode it.
    json: Any
    #: The raw payload.
    payload: type_pb2.Payload


@dataclass(frozen=True, slots=True)
class EndedTurn:
    """A completed turn."""

    actor: ActorId
    action: str
    request_id: str
    #: When the call arrived at the actor.
    arrived_at: datetime
    #: How long the call waited in the mailbox.
    wait_time: timedelta
    #: How long the host took, including the network round trip.
    host_time: timedelta
    #: The time from the host's result to the durable commit. Zero if there was no commit.
    commit_time: timedelta
    #: The number of times that the call has been dispatched to a host, starting at 1.
    attempt: int
    #: The node that owns the actor.
    node_id: int
    #: The host that ran the turn.
    host: HostRef | None
    #: The actor that made the call, or None for a call from a client.
    caller: ActorId | None
    #: The W3C trace id of the call; empty if it has none.
    trace_id: str
    #: The error, if the turn failed.
    error: CallError | None
    #: The stack trace of an uncaught exception. Empty for an `ActorError`.
    stack_trace: str
    #: The call's argument. The argument, the reply and the two states are None unless the trace has
    #: `values=True` and the value exists.
    argument: TracedValue | None
    reply: TracedValue | None
    state_before: TracedValue | None
    state_after: TracedValue | None


class Trace:
    """A stream of completed turns, which can be read once with `async for`.

    The trace starts on entering `async with`, or else on the first read. If the stream breaks,
    reading raises `CallError`. The trace does not reconnect, because that would silently skip
    turns.
    """

    def __init__(self, open_stream: Callable[[], ServerStream], timeout: float) -> None:
        self._open_stream = open_stream
        self._timeout = timeout
        self._stream: ServerStream | None = None
        self._ahead: deque[pb.EndedTurn] = deque()
        self._over = False
        #: The number of turns dropped so far because of the rate limit or a slow reader.
        self.dropped = 0
        #: The ids of the nodes that did not respond. Their turns are missing from the trace.
        self.silent_nodes: tuple[int, ...] = ()

    async def __aenter__(self) -> Trace:
        await self._begin()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __aiter__(self) -> Trace:
        return self

    async def __anext__(self) -> EndedTurn:
        await self._begin()
        while not self._ahead:
            if self._over or self._stream is None or not await self._read(self._stream):
                self._over = True
                raise StopAsyncIteration
        return read_turn(self._ahead.popleft())

    async def aclose(self) -> None:
        """Ends the trace early."""
        self._over = True
        self._ahead.clear()
        if self._stream is not None:
            self._stream.cancel()

    async def _begin(self) -> None:
        if self._stream is None and not self._over:
            self._stream = await retried(self._attempt, self._timeout, "")

    async def _attempt(self, _: float, remaining: float) -> ServerStream:
        stream = self._open_stream()
        try:
            if await asyncio.wait_for(self._read(stream), remaining):
                return stream
        except TimeoutError:
            pass
        except BaseException:
            stream.cancel()
            raise
        stream.cancel()
        raise connection_lost("the node did not start the trace")

    async def _read(self, stream: ServerStream) -> bool:
        """Reads one message into the buffer. Returns False at the end of the stream."""
        message: pb.TraceTurnsResponse | None = await stream.read()
        if message is not None:
            self.dropped += message.dropped
            self.silent_nodes = tuple(sorted({*self.silent_nodes, *message.silent_nodes}))
            self._ahead.extend(message.turns)
        return message is not None


def read_turn(turn: pb.EndedTurn) -> EndedTurn:
    """Converts a completed turn from protobuf."""
    has_field = turn.HasField
    return EndedTurn(
        actor=read_id(turn.actor),
        action=turn.action,
        request_id=turn.request_id,
        arrived_at=EPOCH + from_micros(turn.arrived_at_micros),
        wait_time=from_micros(turn.wait_micros),
        host_time=from_micros(turn.host_micros),
        commit_time=from_micros(turn.commit_micros),
        attempt=turn.attempt,
        node_id=turn.node_id,
        host=read_host(turn.host) if has_field("host") else None,
        caller=read_id(turn.caller) if has_field("caller") else None,
        trace_id=turn.trace_id,
        error=CallError.from_proto(turn.error, turn.request_id) if has_field("error") else None,
        stack_trace=turn.stack_trace,
        argument=_value(turn.argument) if has_field("argument") else None,
        reply=_value(turn.reply) if has_field("reply") else None,
        state_before=_value(turn.state_before) if has_field("state_before") else None,
        state_after=_value(turn.state_after) if has_field("state_after") else None,
    )


def read_id(actor: type_pb2.ActorId) -> ActorId:
    """Converts an actor id from protobuf."""
    return ActorId(actor.type, actor.key, actor.system or "default")


def read_host(host: pb.HostRef | control_pb2.Host) -> HostRef:
    """Converts a host's identity from protobuf."""
    return HostRef(host.session_id, host.instance_id, host.sdk, host.remote_address, host.version)


def from_micros(micros: int) -> timedelta:
    """Converts microseconds to a timedelta."""
    return timedelta(microseconds=micros)


def _value(value: pb.TracedValue) -> TracedValue:
    try:
        json = jsontext.loads(value.json.encode()) if value.json else None
    except ValueError:  # a caller may have sent invalid JSON; trace the turn anyway
        json = None
    return TracedValue(value.bytes, value.cut, json, value.payload)
