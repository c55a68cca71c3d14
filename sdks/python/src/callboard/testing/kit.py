"""The test kit, which runs an actor against a simulated node."""

import asyncio
import os
from collections.abc import AsyncGenerator, Callable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any, Generic, TypeVar, Unpack, cast

from ..actor import Actor, bind
from ..codec import JsonCodec, any_payload, any_value, message_payload
from ..definition import ActionDef, ActorDef, Kind
from ..errors import CallError
from ..ids import ActorId
from ..protocol.callboard.host.v1.host_pb2 import TurnMessage, TurnResult
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..ref import ActorRef, CallOptions, json_action, read_reply, report_reply_metadata, request_id
from ..statecodec import state_version
from ..streams import StreamContent, StreamType, stream_name
from ..turnstream import cost
from .clock import START, VirtualClock
from .limits import check_call, check_message
from .model import (
    ActorRecord,
    Broadcast,
    CallFailedError,
    Effect,
    Fault,
    NextCall,
    PendingTimer,
    Request,
)
from .replay import Played, play
from .rules import needs_node, refuse_internal, refuse_stream
from .simulatednode import SimulatedNode, type_name

S = TypeVar("S")
R = TypeVar("R", bound=ActorRef)
Req = TypeVar("Req")
Rep = TypeVar("Rep")


@dataclass(frozen=True)
class _Next:
    """Overrides for the test's next call."""

    attempt: int = 1
    caller: ActorId | None = None
    fault: Fault | None = None
    principal: str | None = None


class TestKit(Generic[S, R]):
    """Runs one actor: `kit = TestKit(Counter, "u1")`, then
    `await kit.ref.add(AddRequest(amount=1))`.

    `state` is the initial committed state, and `now` is the start time. To test a migration, pass
    `stored` and `stored_version`. `stored` is a state as another version wrote it: JSON, a protobuf
    message, or the bytes of a message.
    """

    __test__ = False  # stops pytest from collecting this class

    def __init__(
        self,
        actor: type[Actor[S, R]],
        key: str = "test",
        *,
        state: S | None = None,
        stored: Any = None,
        stored_version: int = 0,
        now: datetime = START,
        system: str = "default",
    ) -> None:
        bound = bind(actor)
        self._node = SimulatedNode(now, system)
        self._node.add(bound)
        self._system = system
        self._id = ActorId(bound.definition.name, key, system)
        self._next = _Next()
        #: A reference to the actor under test.
        self.ref: R = cast(R, actor.reference(self, key))
        if bound.definition.kind == Kind.NAMED:
            # A NAMED actor exists before its first call. Create it with the test's key.
            self._node.record(self._id)
        if state is not None:
            form = bound.definition.stored
            self._record.state = form.payload(form.codec.encode(state))
        if stored is not None:
            codec = bound.definition.state
            if isinstance(stored, bytes) and codec.type_url:
                self._record.state = Payload(
                    content_type=codec.content_type, type_url=codec.type_url, data=stored
                )
            else:
                self._record.state = any_payload(stored)
            if stored_version:
                self._record.state.content_type += f"; version={stored_version}"

    @property
    def _record(self) -> ActorRecord:
        return self._node.record(self._id)

    @property
    def clock(self) -> VirtualClock:
        """The actors' clock: `await kit.clock.advance(timedelta(hours=1))`."""
        return self._node.clock

    @property
    def state(self) -> S:
        """A copy of the actor's committed state, or its initial state if it has none."""
        return cast(S, self.state_of(self._id))

    @property
    def stored(self) -> Any:
        """The actor's committed state as it is stored: JSON, or a protobuf message; None if it has
        none.
        """
        return any_value(self._record.state)

    @property
    def stored_version(self) -> int:
        """The version of the stored state; 0 for none."""
        return 0 if self._record.state is None else state_version(self._record.state)

    @property
    def tags(self) -> dict[str, str]:
        """The actor's committed tags."""
        return dict(self._record.tags)

    @property
    def log(self) -> list[Any]:
        """The values in the actor's log, oldest first: JSON values or protobuf messages."""
        return [any_value(entry.value) for entry in self._record.log.entries(self.clock.now())]

    @property
    def revision(self) -> int:
        """The number of committed turns of the actor."""
        return self._record.revision

    @property
    def active(self) -> bool:
        """Whether the actor is in memory. `restart` and the idle timeout deactivate it."""
        return self._record.active

    @property
    def activations(self) -> int:
        """The number of times that the actor was activated."""
        return self._record.activations

    @property
    def calls(self) -> list[Effect]:
        """The calls that actions made to other actors inside their turns, in order."""
        return self._node.outgoing.calls

    @property
    def effects(self) -> list[Effect]:
        """The one-way calls that committed turns sent with `ctx.tell`, in order."""
        return self._node.outgoing.effects

    @property
    def pending_timers(self) -> list[PendingTimer]:
        """The actor's pending named timers, sorted by due time. `clock.advance` runs them."""
        return sorted(self._record.named_timers.values(), key=lambda timer: timer.due)

    @property
    def broadcasts(self) -> list[Broadcast]:
        """The messages that committed turns published to channels, in order."""
        return self._node.outgoing.broadcasts

    @property
    def next(self) -> NextCall | None:
        """The pipe or forward of the actor's latest committed turn, or None if that turn replied
        directly.
        """
        return self._node.outgoing.next.get(self._id)

    @property
    def failed(self) -> list[tuple[Effect, CallError]]:
        """The effects, channel messages and timers whose action failed, with their errors. An entry
        is removed when a retry succeeds.
        """
        return self._node.outgoing.failed

    def state_of(self, actor: ActorId) -> Any:
        """Returns the committed state of any actor in the kit."""
        record = self._node.record(actor)
        if record.state is None:
            return record.bound.factory().initial()
        return record.bound.definition.stored.decode(record.state)

    def stream(self, stream_type: StreamType | str, key: str) -> StreamContent:
        """Returns the values that turns have written to a resumable stream, and its status."""
        stream = self.actor_id(stream_name(stream_type), key)
        return self._node.streams.contents.get(stream, StreamContent())

    def stop_stream(self, stream_type: StreamType | str, key: str) -> None:
        """Stops a resumable stream, as a client would."""
        self._node.streams.finish(self.actor_id(stream_name(stream_type), key), "stopped")

    def add(self, *actors: type[Actor[Any, Any]]) -> None:
        """Adds actor types that the actor under test can call."""
        for actor in actors:
            self._node.add(bind(actor))

    def stub(
        self, actor: str | ActorDef[Any] | type[Actor[Any, Any]], answers: Mapping[str, Any]
    ) -> None:
        """Replaces an actor type with a stub.

        `answers` maps each action's wire name to one of the following:

        - A reply.
        - An exception to raise.
        - A function that takes the call, as an `Effect`, and returns a reply or an exception.
        """
        self._node.stubs[type_name(actor)] = answers

    def next_call(
        self,
        *,
        attempt: int = 1,
        caller: ActorId | None = None,
        fault: Fault | None = None,
        principal: str | None = None,
    ) -> None:
        """Sets the attempt number, calling actor, `Fault` or principal (such as `key:web`) of the
        next call. Set `caller` to call an internal action.
        """
        self._next = _Next(attempt, caller, fault, principal)

    def inject(self, fault: Callable[[Effect], Fault | None] | None) -> None:
        """Installs a function that chooses a `Fault`, or None, for each later turn of any actor,
        including turns for effects, messages and timers. Pass None to remove it.
        """
        self._node.inject = fault

    async def deliver(self) -> None:
        """Delivers all due effects and broadcasts to the kit's actors and stubs, including any that
        they trigger in turn. `clock.advance` does this too.
        """
        await self._node.settle()

    async def publish(
        self, channel: str, message: object = None, *, metadata: Mapping[str, str] | None = None
    ) -> None:
        """Publishes a message as a client would, and delivers it to the kit's subscribers."""
        payload = message_payload(message)
        check_message(channel, payload, metadata or {})
        self._node.outgoing.publish(None, channel, payload, metadata or {})
        await self._node.settle()

    async def play(self, file: str | os.PathLike[str]) -> Played:
        """Replays a file from `callboard trace --record`, and reports differing replies, errors and
        states.

        Each turn runs in isolation on its recorded state. Stubs and added actors handle its calls.
        The actor under test is not changed. Raises ValueError if the file is not a recording or has
        no turn of the kit's type.
        """
        return await play(file, self._node, self._node.actors[self._id.type])

    async def restart(self) -> None:
        """Deactivates all actors, as after a crash. Only committed state remains."""
        for record in self._node.records.values():
            record.active = False

    def actor_id(self, actor_type: str, key: str) -> ActorId:
        """Returns the id of an actor in this kit."""
        return ActorId(actor_type, key, self._system)

    async def call(
        self,
        action: str,
        argument: Any = None,
        *,
        principal: str | None = None,
        **options: Unpack[CallOptions],
    ) -> Any:
        """Calls an action of the actor under test by its wire name.

        Returns the reply as a client would see it: a JSON value or a protobuf message. `principal`
        sets `ctx.principal`.
        """
        if principal is not None:
            self._next = replace(self._next, principal=principal)
        bound = self._record.bound.actions.get(action)
        definition = bound.definition if bound is not None else json_action(action)
        if isinstance(definition.reply, JsonCodec):
            definition = replace(definition, reply=JsonCodec())
        return await self.invoke(self._id, definition, argument, options)

    async def invoke(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> Rep:
        """Calls an action of any actor in the kit. Used by references. Raises `CallError`."""
        request = self._request(target, action, argument, options)
        refuse_stream(self._node.actors[target.type], action.name)
        return read_reply(action, _reply(request, await self._run(request), options))

    async def invoke_streaming(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> AsyncGenerator[Rep]:
        """Runs a streaming action, at most one message ahead of the test. Used by references.
        Raises `CallError`.
        """
        messages: asyncio.Queue[TurnMessage | None] = asyncio.Queue()
        request = self._request(target, action, argument, options)
        turn = asyncio.create_task(self._run(replace(request, reader=messages.put_nowait)))
        turn.add_done_callback(lambda _: messages.put_nowait(None))
        try:
            while (message := await messages.get()) is not None:
                report_reply_metadata(options, message.reply_metadata)
                yield read_reply(action, message.payload)
                self._node.grant(message.turn_id, cost(message.payload))
            reply = _reply(request, turn.result(), options)
            if reply.content_type:
                yield read_reply(action, reply)
        finally:
            turn.cancel()
            await asyncio.gather(turn, return_exceptions=True)

    def _request(
        self, target: ActorId, action: ActionDef[Any, Any], argument: object, options: CallOptions
    ) -> Request:
        if target.type not in self._node.actors:
            raise LookupError(f"the kit does not run actor type {target.type}: add it with kit.add")
        if action.query:
            raise needs_node(target.type, action.name)
        special, self._next = self._next, _Next()
        if special.caller is None:
            refuse_internal(self._node.actors[target.type], action.name)
        payload = None
        if argument is not None:
            codec = action.argument
            payload = Payload(
                content_type=codec.content_type,
                type_url=codec.type_url,
                data=codec.encode(argument),
            )
        request = Request(
            target=target,
            action=action.name,
            payload=payload,
            request_id=request_id(options),
            timeout=_timeout(options) or "default",
            created_at=self.clock.now(),
            metadata=options.get("metadata") or {},
        )
        check_call(target, payload, request.metadata, request.request_id)
        return replace(
            request,
            attempt=special.attempt,
            caller=special.caller,
            fault=special.fault,
            principal=special.principal,
        )

    async def _run(self, request: Request) -> TurnResult:
        try:
            return await self._node.call(request)
        except CallFailedError as refused:
            refused.error.request_id = request.request_id
            raise refused.error from None


def _timeout(options: CallOptions) -> timedelta | None:
    timeout = options.get("timeout")
    return timedelta(seconds=timeout) if isinstance(timeout, (int, float)) else timeout


def _reply(request: Request, result: TurnResult, options: CallOptions) -> Payload:
    if result.HasField("error"):
        error = CallError.from_proto(result.error, request.request_id)
        error.reply_metadata = dict(result.reply_metadata)
        raise error
    report_reply_metadata(options, result.reply_metadata)
    return result.reply
