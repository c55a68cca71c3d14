"""Actor references and call objects. Generated typed references build on these classes."""

import dataclasses
import functools
import warnings
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from types import TracebackType
from typing import (
    Any,
    Generic,
    Protocol,
    TypedDict,
    TypeVar,
    Unpack,
    cast,
    runtime_checkable,
)

from .codec import JsonCodec
from .definition import ActionDef
from .ids import ActorId, uuid7
from .protocol.callboard.type.v1.type_pb2 import Payload

T = TypeVar("T")
Req = TypeVar("Req")
Rep = TypeVar("Rep")
Rep_co = TypeVar("Rep_co", covariant=True)

#: The number of cached definitions of actions that are called by name.
JSON_ACTIONS_MAX = 1024


class CallOptions(TypedDict, total=False):
    """Options of one call."""

    #: How long to wait, in seconds or as a timedelta. Default: 30 s, or inside a turn the turn's
    #: remaining time. For a streaming action, the timeout limits the whole stream.
    timeout: float | timedelta
    #: A string of 1 to 128 bytes that identifies the call. An actor applies calls with the same
    #: idempotency key only once. The default is a new UUIDv7, which makes the built-in retries
    #: safe. This option is not allowed inside a turn, whose calls are identified by their order.
    idempotency_key: str
    #: String entries that the action reads as `ctx.metadata`. The limit is 64 entries and 8 KiB in
    #: total.
    metadata: Mapping[str, str]
    #: A callback that receives the reply metadata, if there is any, before the reply is returned.
    #: For a stream, the callback runs before the first message and at the end. If the call fails,
    #: the metadata is in the error's `reply_metadata`. This option is not allowed inside a turn.
    on_reply_metadata: Callable[[dict[str, str]], object]


class SendOptions(CallOptions, total=False):
    """Options of a one-way call."""

    #: How long to delay the call, in seconds or as a timedelta. Cannot be combined with `at`.
    delay: float | timedelta
    #: When to run the call. The datetime must have a time zone.
    at: datetime


CALL_OPTIONS = CallOptions.__optional_keys__
SEND_OPTIONS = SendOptions.__optional_keys__


def check_options(options: CallOptions, known: frozenset[str] = CALL_OPTIONS) -> None:
    """Raises TypeError for unknown options. Ignoring a misspelled `idempotency_key` would silently
    run a repeated call twice.
    """
    for name in options:
        if name not in known:
            text = f"there is no option {name!r} here; the options are {', '.join(sorted(known))}"
            if name in SEND_OPTIONS:
                text += ". To delay a call, use client.send, ctx.tell or a schedule"
            raise TypeError(text)


def request_id(options: CallOptions, known: frozenset[str] = CALL_OPTIONS) -> str:
    """Validates the options. Returns the idempotency key, or a new id if there is none."""
    check_options(options, known)
    key = options.get("idempotency_key")
    if key is None:
        return uuid7()
    if not isinstance(key, str):
        raise TypeError(
            f"an idempotency key must be a str, not {type(key).__name__}; use str({key})"
        )
    if not key:
        raise ValueError("an idempotency key must have 1 to 128 bytes; omit it to generate one")
    return key


def report_reply_metadata(options: CallOptions, entries: Mapping[str, str]) -> None:
    """Passes reply metadata to the `on_reply_metadata` callback, if there is one."""
    if "on_reply_metadata" in options and entries:
        options["on_reply_metadata"](dict(entries))


def read_reply(action: ActionDef[Any, Rep], payload: Payload) -> Rep:
    """Decodes a reply or a stream message. Raises `PayloadError`."""
    return action.reply.decode(payload) if payload.content_type else action.reply.missing()


@dataclass(frozen=True, slots=True)
class Accepted:
    """Confirms that a one-way call was accepted."""

    request_id: str
    #: True if the call is stored and survives a crash. False if it is only in memory.
    durable: bool
    #: The name of the one-shot schedule for a delayed call. Empty if there is no delay.
    schedule: str = ""


class Caller(Protocol):
    """An object that can call actors: a client, a turn's context or a test kit."""

    async def invoke(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> Rep:
        """Calls an action and returns its reply. Raises `CallError`."""

    def actor_id(self, actor_type: str, key: str) -> ActorId:
        """Returns the id of an actor in this caller's system."""


class Sender(Caller, Protocol):
    """A `Caller` that can also send one-way calls."""

    async def submit(
        self,
        target: ActorId,
        action: ActionDef[Any, Any],
        argument: object,
        options: SendOptions,
    ) -> Accepted:
        """Sends a one-way call and returns once the node has accepted it. For a durable actor, the
        call is stored by then. Raises `CallError`.
        """


@runtime_checkable
class StreamReader(Protocol):
    """An object that can read streaming actions: a client or a test kit."""

    def invoke_streaming(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> AsyncGenerator[Rep]:
        """Runs an action and yields its messages. Raises `CallError`."""


class Call(Coroutine[Any, Any, Rep_co], Generic[Rep_co]):
    """A call that has not started yet. `await` it to get the reply, or pass it to `ctx.tell` to
    send it after the turn commits.

    It is a coroutine, so it also works with `asyncio.gather` and `create_task`.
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
        self._used = True  # no "never awaited" warning if the options are invalid
        check_options(options)
        self._used = False
        self._running: Coroutine[Any, Any, Any] | None = None
        self._caller = caller
        self.target = target
        self.action = action
        self.argument = argument
        self.options = options

    def returning(self, kind: type[T]) -> Call[T]:
        """Returns the same call with its reply decoded as `kind`.

        Use it for calls by name: `await ctx.ref("Shop", "s").call("price").returning(Decimal)`.
        Awaiting raises `PayloadError` if the reply does not match.
        """
        self._used = True
        action = dataclasses.replace(self.action, reply=JsonCodec(kind))
        return Call(self._caller, self.target, action, self.argument, self.options)

    def describe(self) -> Call[Rep_co]:
        """Marks the call as used, which suppresses the "never awaited" warning, and returns it."""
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
            raise RuntimeError("this call was already awaited; create a new one")
        return cast("Generator[Any, Any, Rep_co]", self._start().__await__())

    def send(self, value: Any) -> Any:
        """Resumes the call. Part of the coroutine protocol."""
        return self._start().send(value)

    def throw(
        self,
        kind: Any,
        value: BaseException | object = None,
        trace: TracebackType | None = None,
    ) -> Any:
        """Raises an exception inside the call. Part of the coroutine protocol."""
        if value is None and trace is None:
            return self._start().throw(kind)
        return self._start().throw(kind, value, trace)

    def close(self) -> None:
        """Cancels the call, or discards it if it has not started."""
        self._used = True
        if self._running is not None:
            self._running.close()

    def __del__(self) -> None:
        if not self._used:
            warnings.warn(
                f"call {self.action.name} of {self.target} was never awaited or passed to ctx.tell",
                RuntimeWarning,
                stacklevel=2,
            )

    def __repr__(self) -> str:
        return f"Call({self.target}, {self.action.name}, {self.argument!r})"


class StreamingCall(Call[Any], Generic[Rep_co]):
    """A call to a streaming action. Read it with `async for`, or pass it to `ctx.tell`.

    Leaving the loop cancels the call shortly afterwards. Use `async with call as messages` to
    cancel the call as soon as the block exits.
    """

    __slots__ = ("_messages",)

    def returning(self, kind: type[T]) -> StreamingCall[T]:
        """Returns the same call with its messages decoded as `kind`."""
        action = super().returning(kind).describe().action
        return StreamingCall(self._caller, self.target, action, self.argument, self.options)

    def _start(self) -> Coroutine[Any, Any, Any]:
        self._used = True
        raise TypeError(
            f"{self.action.name} is a streaming action: read it with async for, not with await"
        )

    def _open(self) -> AsyncGenerator[Rep_co]:
        used, self._used = self._used, True
        if used:
            raise RuntimeError("this call was already read or passed to ctx.tell; create a new one")
        if not isinstance(self._caller, StreamReader):
            raise TypeError(
                f"{self.action.name} is a streaming action, and a turn cannot read a stream; use "
                "ctx.tell, or a client"
            )
        return self._caller.invoke_streaming(self.target, self.action, self.argument, self.options)

    def __aiter__(self) -> AsyncIterator[Rep_co]:
        # Keep no reference, so that the event loop closes the generator when the reader drops it.
        return self._open()

    async def __aenter__(self) -> AsyncIterator[Rep_co]:
        self._messages = self._open()
        return self._messages

    async def __aexit__(self, *raised: object) -> None:
        await self._messages.aclose()


class ActorRef:
    """A reference to one actor, bound to a caller. It is cheap to create and opens no
    connection.
    """

    __slots__ = ("_caller", "_id")

    def __init__(self, caller: Caller, actor_type: str, key: str) -> None:
        self._caller = caller
        self._id = caller.actor_id(actor_type, key)

    @property
    def actor_id(self) -> ActorId:
        """The actor's id."""
        return self._id

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._id})"


class SendRef:
    """A reference for one-way calls to one actor. The base class of generated `…Send` classes."""

    __slots__ = ("_id", "_sender")

    def __init__(self, sender: Sender, actor_type: str, key: str) -> None:
        self._sender = sender
        self._id = sender.actor_id(actor_type, key)

    @property
    def actor_id(self) -> ActorId:
        """The actor's id."""
        return self._id


@functools.lru_cache(JSON_ACTIONS_MAX)
def json_action(name: str) -> ActionDef[Any, Any]:
    """Returns the definition of an action that is called by name, with a JSON argument
    and reply.
    """
    return ActionDef(name, name, _ANY, _ANY)


_ANY: JsonCodec[Any] = JsonCodec()


class JsonRef(ActorRef):
    """An untyped reference, which calls actions by name with JSON values."""

    __slots__ = ()

    def call(self, action: str, argument: Any = None, **options: Unpack[CallOptions]) -> Call[Any]:
        """Calls an action; await the result for the JSON reply. The argument may be a dataclass."""
        return Call(self._caller, self._id, json_action(action), argument, options)

    def stream(
        self, action: str, argument: Any = None, **options: Unpack[CallOptions]
    ) -> StreamingCall[Any]:
        """Calls a streaming action. Read its JSON messages with `async for`."""
        return StreamingCall(self._caller, self._id, json_action(action), argument, options)

    def action(self, name: str) -> Callable[[Any], Call[Any]]:
        """Returns a function that creates calls to the named action, for use with `ctx.forward`."""
        return lambda argument: self.call(name, argument)
