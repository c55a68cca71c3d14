"""Simulates a node for tests: activations, committed states, outcomes and nested calls."""

import asyncio
import inspect
from collections.abc import Callable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from ..actor import BoundActor
from ..actorlog import READ_LOG
from ..callids import FIRST_READ_INDEX, FIRST_WRITE_INDEX
from ..codec import any_payload, any_value
from ..context import actor_id
from ..definition import INIT_ACTIONS, ActorDef, Kind
from ..errors import CallError, Code, Retry
from ..ids import ActorId
from ..protocol.callboard.host.v1.host_pb2 import TurnCall, TurnResult
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..telemetry import trace_of
from .chains import check_chain, crashed_host, follow, next_call
from .clock import VirtualClock
from .limits import CHAIN_MAX, check_type
from .memorystreams import MemoryStreams
from .model import ActorRecord, CallFailedError, Effect, Fault, Request
from .outgoing import Outgoing
from .rules import OUTCOME_WINDOW, is_outcome, needs_node, refuse_stream, streams
from .runner import TurnRunner


class SimulatedNode:
    """The simulated node of one test kit."""

    def __init__(self, now: datetime, system: str) -> None:
        self.system = system
        self.outgoing = Outgoing(self)
        self.clock = VirtualClock(now, self.advance)
        self.streams = MemoryStreams()
        self.actors: dict[str, BoundActor] = {}
        self.records: dict[ActorId, ActorRecord] = {}
        self.stubs: dict[str, Mapping[str, Any]] = {}
        #: Chooses the fault, if any, for the first attempt of each turn.
        self.inject: Callable[[Effect], Fault | None] | None = None
        self._runner: TurnRunner | None = None
        self._locks: dict[ActorId, asyncio.Lock] = {}

    def record(self, actor: ActorId) -> ActorRecord:
        """Returns an actor's record, creating it if necessary. Raises KeyError for an
        unknown type.
        """
        record = self.records.get(actor)
        if record is None:
            record = self.records[actor] = ActorRecord(self.actors[actor.type])
        return record

    def begin_named(self) -> None:
        """Creates the actors of NAMED types, which exist before their first call."""
        existing_types = {actor.type for actor in self.records}
        for name, bound in self.actors.items():
            if bound.definition.kind == Kind.NAMED and name not in existing_types:
                self.record(ActorId(name, name, self.system))

    def deactivate_idle(self) -> None:
        """Deactivates the actors whose idle timeout has expired."""
        for record in self.records.values():
            if record.idle_at is not None and record.idle_at <= self.clock.now():
                record.active = False

    async def advance(self, to: datetime) -> None:
        """Moves time forward."""
        self._bind_loop()
        await self.outgoing.advance(to)

    async def settle(self) -> None:
        """Delivers the effects that are due."""
        self._bind_loop()
        await self.outgoing.settle()

    async def call(self, request: Request) -> TurnResult:
        """Runs a call to completion, following pipes and forwards. Returns a turn's error as a
        result, and raises `CallFailedError` for other errors.
        """
        self._bind_loop()
        request = self._with_fault(request)
        result = await self._run_one_turn(request)
        if result.HasField("reply") and result.workflow.WhichOneof("next"):
            effect, following = follow(request, result)
            result = await self.answer(effect, following)
        if request.fault == "after-commit":
            raise CallFailedError(
                CallError(
                    Code.UNAVAILABLE,
                    "OUTCOME_UNKNOWN",
                    "the reply was lost on purpose; retry with the same idempotency key",
                    retry=Retry.SAME_ID,
                )
            )
        return result

    async def run_isolated(self, record: ActorRecord, request: Request) -> TurnResult:
        """Runs a turn in isolation, at the time of its call, without committing it."""
        self._bind_loop()
        now = self.clock.now()
        self.clock.set(request.created_at)
        try:
            return await self._turn(record, request)
        finally:
            self.clock.set(now)

    async def answer(self, effect: Effect, request: Request) -> TurnResult:
        """Runs an actor's call on another actor of the kit or on a stub."""
        if effect.target.type not in self.stubs and effect.target.type in self.actors:
            return await self.call(request)
        result = TurnResult()
        try:
            result.reply.CopyFrom(await self._stubbed(effect))
        except CallError as error:
            error.fill(result.error)
        return result

    def _with_fault(self, request: Request) -> Request:
        if self.inject is None or request.fault is not None or request.attempt > 1:
            return request
        caller = request.caller or request.target
        effect = Effect(request.target, request.action, any_value(request.payload), caller)
        return replace(request, fault=self.inject(effect))

    async def _run_one_turn(self, request: Request) -> TurnResult:
        """Runs one turn, unless its outcome is stored."""
        lock = self._locks.setdefault(request.target, asyncio.Lock())
        async with lock:
            record = self.record(request.target)
            action = record.bound.actions.get(request.action)
            keeps = action is not None and not action.read_only
            stored = self._stored(record, request) if keeps else None
            if stored is not None:
                return stored
            if not record.active and not _is_stale(record, request):
                await self._activate(record, request)
            if _is_stale(record, request):
                return TurnResult()
            if request.fault == "crashed-host":
                result = crashed_host()
            else:
                result = await self._turn(record, request)
            if request.fault == "before-commit":
                retry = replace(request, attempt=request.attempt + 1, fault=None)
                result = await self._turn(record, retry)
            result = check_chain(request, result)
            self._commit(record, request, result, keeps)
            return result

    def add(self, bound: BoundActor) -> None:
        """Registers an actor type. Raises ValueError if a node would refuse it."""
        check_type(bound.definition)
        self.actors[bound.definition.name] = bound

    def grant(self, turn_id: int, size: int) -> None:
        """Adds bytes to the window of a streaming action."""
        self._bind_loop().grant(turn_id, size)

    def _bind_loop(self) -> TurnRunner:
        """Returns the runner for the current loop. A test may use one kit in several `asyncio.run`
        calls.
        """
        if self._runner is None or self._runner.loop is not asyncio.get_running_loop():
            self._runner = TurnRunner(self.actors, self.clock.seconds, self._in_turn)
            self._locks.clear()
            self.outgoing.bind()
        return self._runner

    def _stored(self, record: ActorRecord, request: Request) -> TurnResult | None:
        now = self.clock.now()
        window = max(record.bound.definition.settings.outcomes or OUTCOME_WINDOW, OUTCOME_WINDOW)
        for key, (_, _, at) in list(record.outcomes.items()):
            if now - at > window:
                del record.outcomes[key]
        stored = record.outcomes.get(request.request_id)
        if stored is None:
            return None
        if stored[0] != _fingerprint(request):
            raise CallFailedError(
                CallError(
                    Code.FAILED_PRECONDITION,
                    "REQUEST_ID_REUSED",
                    f"key {request.request_id!r} belongs to another call; nothing was run",
                )
            )
        if request.reader and stored[1].HasField("reply") and streams(record.bound, request.action):
            text = "this call has committed, and its messages are not stored"
            raise CallFailedError(CallError(Code.FAILED_PRECONDITION, "MESSAGES_NOT_KEPT", text))
        return stored[1]

    async def _activate(self, record: ActorRecord, request: Request) -> None:
        record.activations += 1
        name = next((one for one in INIT_ACTIONS if one in record.bound.actions), None)
        if name is not None and name != request.action:
            init = Request(
                target=request.target,
                action=name,
                payload=None,
                request_id=f"init-{record.activations}",
                timeout=None,
                created_at=self.clock.now(),
            )
            result = await self._turn(record, init)
            if result.HasField("error"):
                raise CallFailedError(
                    CallError(
                        Code.of(result.error.code),
                        "INIT_FAILED",
                        f"{name} failed: {result.error.reason}: {result.error.message}; "
                        "the next call tries again",
                        retry=Retry.SAFE,
                    )
                )
            self._commit(record, init, result, keeps=False)
        record.active = True
        now = self.clock.now()
        timers = record.bound.definition.settings.timers
        record.timers = {timer.action: now + timer.every for timer in timers}

    async def _turn(self, record: ActorRecord, request: Request) -> TurnResult:
        try:
            return await self._bind_loop().run(record, request)
        finally:
            if not request.timer:
                record.used = self.clock.now()

    def _commit(
        self, record: ActorRecord, request: Request, result: TurnResult, keeps: bool
    ) -> None:
        action = record.bound.actions.get(request.action) if result.HasField("reply") else None
        if action is not None and not action.read_only:
            if result.HasField("state"):
                record.state = result.state
            if result.HasField("tags"):
                record.tags = dict(result.tags.values)
            record.revision += 1
            record.exists = not result.workflow.delete
            self._committed(record, request, result)
        if keeps and is_outcome(record.bound, request, result):
            record.outcomes[request.request_id] = (_fingerprint(request), result, self.clock.now())

    def _committed(self, record: ActorRecord, request: Request, result: TurnResult) -> None:
        """Applies the side effects of a committed turn."""
        self.outgoing.next.pop(request.target, None)
        if result.workflow.WhichOneof("next"):
            self.outgoing.next[request.target] = next_call(request, result)
        self.outgoing.committed(request, result.workflow)
        for effect in result.workflow.effects:
            if effect.action == "end" and actor_id(effect.target) in self.streams.contents:
                self.streams.finish(actor_id(effect.target), "ended")
        record.log.commit(result.workflow, self.clock.now())
        if result.workflow.delete:
            record.state, record.tags = None, {}
        if result.workflow.deactivate or result.workflow.delete:
            record.active = False

    async def _in_turn(self, request: Request, call: TurnCall) -> Payload:
        target = ActorId(call.target.type, call.target.key, call.target.system or "default")
        payload = call.payload if call.HasField("payload") else None
        if call.call_index >= FIRST_WRITE_INDEX:
            return any_payload(self.streams.write(target, any_value(payload)))
        request_id = call.request_id or f"{request.request_id}/{call.call_index}"
        effect = Effect(
            target, call.action, any_value(payload), request.target, request_id=request_id
        )
        bound = self.actors.get(target.type)
        is_stubbed = call.action in self.stubs.get(target.type, {})
        if call.call_index >= FIRST_READ_INDEX and not is_stubbed:
            if call.action != READ_LOG.name:
                raise needs_node(target.type, call.action)
            if bound is not None:
                record = self.record(target)
                return record.log.read(effect.argument or {}, self.clock.now(), record.exists)
        self.outgoing.calls.append(effect)
        chain = (*request.chain, request.target)
        if target in chain:
            raise CallError(
                Code.FAILED_PRECONDITION,
                "CALL_CYCLE",
                f"the call to {target} forms a cycle, because that actor is waiting for it; "
                "nothing was run",
            )
        if len(chain) > CHAIN_MAX:
            text = f"at most {CHAIN_MAX} actors can wait in a chain of nested calls; use ctx.tell"
            raise CallError(Code.FAILED_PRECONDITION, "CALL_CYCLE", text)
        refuse_stream(bound, call.action)
        inner = Request(
            target=target,
            action=call.action,
            payload=payload,
            request_id=request_id,
            timeout=timedelta(milliseconds=call.timeout_ms) if call.timeout_ms else "default",
            created_at=self.clock.now(),
            metadata={**trace_of(request.metadata), **call.metadata},
            caller=request.target,
            principal=request.principal,
            chain=chain,
        )
        try:
            result = await self.answer(effect, inner)
        except CallFailedError as refused:
            raise refused.error from None
        if result.HasField("error"):
            raise CallError.from_proto(result.error)
        return result.reply

    async def _stubbed(self, effect: Effect) -> Payload:
        answers = self.stubs.get(effect.target.type)
        if answers is None:
            raise CallError(
                Code.NOT_FOUND,
                "UNKNOWN_TYPE",
                f"the test kit has no actor type {effect.target.type}: "
                "add it with kit.add or kit.stub",
            )
        if effect.action not in answers:
            raise CallError(
                Code.NOT_FOUND,
                "UNKNOWN_ACTION",
                f"the stub of {effect.target.type} has no action {effect.action}",
            )
        answer = answers[effect.action]
        if callable(answer) and not isinstance(answer, type):
            answer = answer(effect)
            if inspect.isawaitable(answer):
                answer = await answer
        if isinstance(answer, BaseException):
            raise answer
        return any_payload(answer)


def type_name(actor: str | ActorDef[Any] | type[Any]) -> str:
    """Returns the name of an actor type that is given as a name, definition or class."""
    if isinstance(actor, str):
        return actor
    definition = actor if isinstance(actor, ActorDef) else getattr(actor, "definition", None)
    if not isinstance(definition, ActorDef):
        raise TypeError(f"{actor!r} is neither a type name, nor a definition, nor an actor class")
    return definition.name


def _is_stale(record: ActorRecord, request: Request) -> bool:
    """True for the call of a timer that was replaced or cancelled, which a node drops."""
    return request.named_timer is not None and not record.has_timer(request.named_timer)


def _fingerprint(request: Request) -> bytes:
    data = request.payload.SerializeToString() if request.payload is not None else b""
    return request.action.encode() + b"\0" + data
