"""References to actors, and the calls that are made through them. The typed ones that the generator
writes stand on these.
"""

from __future__ import annotations

import dataclasses
import warnings
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from types import TracebackType
from typing import (
    TYPE_CHECKING,
    Any,
    Generic,
    Protocol,
    TypedDict,
    TypeVar,
    cast,
    runtime_checkable,
)

from .codec import JsonCodec
from .definition import ActionDef
from .ids import ActorId, uuid7
from .protocol.callboard.type.v1.type_pb2 import Payload

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")
Req = TypeVar("Req")
Rep = TypeVar("Rep")
Rep_co = TypeVar("Rep_co", covariant=True)


class CallOptions(TypedDict, total=False):
    """Options of one call."""

    #: How long to wait, in seconds or as a timedelta. Default 30 s; inside a turn, as long as the
    #: turn may take. Of a streaming action it limits the whole stream.
    timeout: float | timedelta
    #: Identifies the logical call, 1 to 128 bytes; the action is applied at most once per key.
    #: Default: a new UUIDv7, so that the built-in retries are safe. Not inside a turn, where the
    #: call's place in the turn identifies it.
    idempotency_key: str
    #: Text that travels to the action: at most 64 entries and 8 KiB.
    metadata: Mapping[str, str]
    #: Told what the action attached for its caller, if anything: before the reply, or before the
    #: first message and at the end of a stream. Errors have it as `reply_metadata`. Not in a turn.
    on_reply_metadata: Callable[[dict[str, str]], object]


class SendOptions(CallOptions, total=False):
    """Options of one asynchronous call."""

    #: Makes the call this much later, in seconds or as a timedelta. Only one of `delay` and `at`.
    delay: float | timedelta
    #: Makes the call at this time, which has a time zone.
    at: datetime


CALL_OPTIONS = CallOptions.__optional_keys__
SEND_OPTIONS = SendOptions.__optional_keys__


def check_options(options: CallOptions, known: frozenset[str] = CALL_OPTIONS) -> None:
    """Raises TypeError for options that do not exist. Without its key, a call that is repeated
    would run twice, and nothing would say why.
    """
    for name in options:
        if name not in known:
            text = f"there is no option {name!r} here; known are {', '.join(sorted(known))}"
            if name in SEND_OPTIONS:
                text += ". client.send, ctx.tell and schedules make calls later"
            raise TypeError(text)


def request_id(options: CallOptions, known: frozenset[str] = CALL_OPTIONS) -> str:
    """What identifies a call: the caller's key, or a new id."""
    check_options(options, known)
    key = options.get("idempotency_key")
    if key is None:
        return uuid7()
    if not isinstance(key, str):
        raise TypeError(f"an idempotency key is text, not {type(key).__name__}; write str({key})")
    if not key:
        raise ValueError("an idempotency key has 1 to 128 bytes; leave an empty one out")
    return key


def tell_reply_metadata(options: CallOptions, entries: Mapping[str, str]) -> None:
    """Hands reply metadata to the caller that asked for it."""
    if "on_reply_metadata" in options and entries:
        options["on_reply_metadata"](dict(entries))


def read_reply(action: ActionDef[Any, Rep], payload: Payload) -> Rep:
    """A reply, or a message of a stream. Raises `PayloadError`."""
    return action.reply.decode(payload) if payload.content_type else action.reply.missing()


@dataclass(frozen=True, slots=True)
class Accepted:
    """An asynchronous call was accepted."""

    request_id: str
    #: True if the call survives any crash from here on, false if it is only in memory.
    durable: bool
    #: The one-shot schedule that will make the call; empty if it is made at once.
    schedule: str = ""


class Caller(Protocol):
    """What can call actors: a client, the context of a turn, a test kit."""

    async def invoke(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> Rep:
        """Runs an action and answers its reply. Raises `CallError`."""

    def actor_id(self, actor_type: str, key: str) -> ActorId:
        """An actor in this caller's system."""


class Sender(Caller, Protocol):
    """What can call actors without waiting for them."""

    async def submit(
        self,
        target: ActorId,
        action: ActionDef[Any, Any],
        argument: object,
        options: SendOptions,
    ) -> Accepted:
        """Returns when the call is accepted; for durable actors that means committed. Raises
        `CallError`.
        """


@runtime_checkable
class StreamReader(Protocol):
    """What can read streaming actions: a client, a test kit."""

    def invoke_streaming(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> AsyncGenerator[Rep, None]:
        """Runs an action and yields its messages. Raises `CallError`."""


class Call(Coroutine[Any, Any, Rep_co], Generic[Rep_co]):
    """A call as a value: `await` it to make it and to get the reply, or give it to `ctx.tell` to
    have it made once the turn is committed.

    It is a coroutine that begins when it is awaited, so `asyncio.gather` and `create_task` take it.
    """

    __slots__ = ("_caller", "_running", "_used", "action", "argument", "options", "target")

    def __init__(
        self,
        caller: Caller,
        target: ActorId,
        action: ActionDef[Any, Any],
        argument: object,
        options: CallOptions,
    ) -> None:
        self._used = True  # if it is refused here, nobody forgot it
        check_options(options)
        self._used = False
        self._running: Coroutine[Any, Any, Any] | None = None
        self._caller = caller
        self.target = target
        self.action = action
        self.argument = argument
        self.options = options

    def returning(self, kind: type[T]) -> Call[T]:
        """The same call with its reply read as a type, for actions that are called by name:
        `await ctx.ref("Shop", "s").call("price").returning(Decimal)`. Raises `PayloadError` if the
        reply is something else.
        """
        self._used = True
        action = dataclasses.replace(self.action, reply=JsonCodec(kind))
        return Call(self._caller, self.target, action, self.argument, self.options)

    def describe(self) -> Call[Rep_co]:
        """Says that the call is wanted as a description only; without that, or being awaited, it
        warns when it is dropped.
        """
        self._used = True
        return self

    def _start(self) -> Coroutine[Any, Any, Any]:
        if self._running is None:
            self._used = True
            self._running = self._caller.invoke(
                self.target, self.action, self.argument, self.options
            )
        return self._running

    def __await__(self) -> Generator[Any, Any, Rep_co]:
        if self._running is not None:
            raise RuntimeError("this call was already awaited; make another one")
        return cast("Generator[Any, Any, Rep_co]", self._start().__await__())

    def send(self, value: Any) -> Any:
        """Goes on with the call; for event loops."""
        return self._start().send(value)

    def throw(
        self,
        kind: Any,
        value: BaseException | object = None,
        trace: TracebackType | None = None,
    ) -> Any:
        """Raises an exception inside the call; for event loops."""
        if value is None and trace is None:
            return self._start().throw(kind)
        return self._start().throw(kind, value, trace)

    def close(self) -> None:
        """Ends the call, or takes it back before it began."""
        self._used = True
        if self._running is not None:
            self._running.close()

    def __del__(self) -> None:
        if not self._used:
            warnings.warn(
                f"call {self.action.name} of {self.target} was never awaited and never told",
                RuntimeWarning,
                stacklevel=2,
            )

    def __repr__(self) -> str:
        return f"Call({self.target}, {self.action.name}, {self.argument!r})"


class StreamingCall(Call[Any], Generic[Rep_co]):
    """A call of a streaming action: read it with `async for`, or give it to `ctx.tell`.

    Leaving the loop cancels the call soon after; `async with call as messages` does so at once.
    """

    __slots__ = ("_messages",)

    def returning(self, kind: type[T]) -> StreamingCall[T]:
        """The same call with its messages read as a type."""
        action = super().returning(kind).describe().action
        return StreamingCall(self._caller, self.target, action, self.argument, self.options)

    def _start(self) -> Coroutine[Any, Any, Any]:
        self._used = True
        raise TypeError(f"{self.action.name} streams: read it with async for, not with await")

    def _open(self) -> AsyncGenerator[Rep_co, None]:
        used, self._used = self._used, True
        if used:
            raise RuntimeError("this call was already read or told; make another one")
        if not isinstance(self._caller, StreamReader):
            raise TypeError(
                f"{self.action.name} streams, and a turn cannot read a stream; use ctx.tell, or a "
                "client"
            )
        return self._caller.invoke_streaming(self.target, self.action, self.argument, self.options)

    def __aiter__(self) -> AsyncIterator[Rep_co]:
        # Not kept here: the event loop closes a generator that nobody holds.
        return self._open()

    async def __aenter__(self) -> AsyncIterator[Rep_co]:
        self._messages = self._open()
        return self._messages

    async def __aexit__(self, *raised: object) -> None:
        await self._messages.aclose()


class ActorRef:
    """One actor, seen by one caller. Cheap; makes no connection of its own."""

    __slots__ = ("_caller", "_id")

    def __init__(self, caller: Caller, actor_type: str, key: str) -> None:
        self._caller = caller
        self._id = caller.actor_id(actor_type, key)

    @property
    def actor_id(self) -> ActorId:
        """The actor's name."""
        return self._id

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._id})"


class SendRef:
    """One actor, for asynchronous calls. The ones that the generator writes stand on this."""

    __slots__ = ("_id", "_sender")

    def __init__(self, sender: Sender, actor_type: str, key: str) -> None:
        self._sender = sender
        self._id = sender.actor_id(actor_type, key)

    @property
    def actor_id(self) -> ActorId:
        """The actor's name."""
        return self._id


def json_action(name: str) -> ActionDef[Any, Any]:
    """An action known only by name, with JSON on both sides."""
    return ActionDef(name, name, _ANY, _ANY)


_ANY: JsonCodec[Any] = JsonCodec()


class JsonRef(ActorRef):
    """An actor whose actions are called by name, with JSON values."""

    __slots__ = ()

    def call(self, action: str, argument: Any = None, **options: Unpack[CallOptions]) -> Call[Any]:
        """Runs an action and answers its reply as a JSON value; dataclasses are accepted as
        arguments.
        """
        return Call(self._caller, self._id, json_action(action), argument, options)

    def stream(
        self, action: str, argument: Any = None, **options: Unpack[CallOptions]
    ) -> StreamingCall[Any]:
        """Runs a streaming action, whose messages `async for` reads as JSON values."""
        return StreamingCall(self._caller, self._id, json_action(action), argument, options)

    def action(self, name: str) -> Callable[[Any], Call[Any]]:
        """An action by its name, as `ctx.pipe` and `ctx.forward` take it."""
        return lambda argument: self.call(name, argument)
