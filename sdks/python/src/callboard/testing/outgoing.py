"""Records and delivers side effects in tests: tells, channel messages and timers."""

import asyncio
from collections.abc import Mapping
from contextvars import ContextVar
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Protocol

from ..actor import BoundActor
from ..codec import any_value
from ..definition import Channel, Deliver, Kind
from ..errors import CallError, Retry
from ..ids import ActorId, uuid7
from ..protocol.callboard.host.v1 import host_pb2
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..timers import TIMER_ENTRY
from ..times import from_millis
from .clock import VirtualClock
from .model import ActorRecord, Broadcast, CallFailedError, Effect, NextCall, PendingTimer, Request
from .queues import DeliveryQueues
from .rules import pause_after

#: The number of attempts for a delivery that does not reach its actor.
ATTEMPTS_MAX = 10
#: The maximum number of deliveries at one instant. More deliveries indicate an endless loop of
#: tells.
DELIVERIES_MAX = 100_000

#: True during a delivery, which must not wait for other deliveries.
_DELIVERING: ContextVar[bool] = ContextVar("callboard_delivering", default=False)


class DeliveryTarget(Protocol):
    """The part of `SimulatedNode` that deliveries need."""

    clock: VirtualClock
    actors: dict[str, BoundActor]
    records: dict[ActorId, ActorRecord]
    stubs: dict[str, Mapping[str, Any]]

    def record(self, actor: ActorId) -> ActorRecord: ...

    def begin_named(self) -> None: ...

    def deactivate_idle(self) -> None: ...

    async def answer(self, effect: Effect, request: Request) -> host_pb2.TurnResult: ...


class Outgoing:
    """Records side effects. `settle` delivers the due ones, and `advance` the delayed ones."""

    def __init__(self, node: DeliveryTarget) -> None:
        self._node = node
        #: Calls that actions waited for.
        self.calls: list[Effect] = []
        self.effects: list[Effect] = []
        self.broadcasts: list[Broadcast] = []
        #: The pipe or forward of each actor's latest committed turn.
        self.next: dict[ActorId, NextCall] = {}
        self.failed: list[tuple[Effect, CallError]] = []
        self._queues = DeliveryQueues()
        self._settling = asyncio.Lock()

    def bind(self) -> None:
        """Prepares for use on a new event loop."""
        self._settling = asyncio.Lock()

    def committed(self, request: Request, workflow: host_pb2.Workflow) -> None:
        """Records and schedules the side effects of a committed turn."""
        for effect in workflow.effects:
            self._tell(request, effect)
        for change in workflow.timers:
            self._change_timer(request, change)
        actor = request.target
        if workflow.delete:
            self._node.record(actor).named_timers.clear()
        # A timer that waits for a retry blocks the calls behind it. If this turn replaced or
        # cancelled that timer, release those calls immediately.
        head = self._queues.retrying((actor, actor))
        if head is not None and self._is_cancelled(head):
            self._queues.unblock((actor, actor))
        for message in workflow.broadcasts:
            self.publish(request.target, message.channel, message.payload, dict(message.metadata))

    def _is_cancelled(self, request: Request) -> bool:
        timer = request.named_timer
        return timer is not None and not self._node.record(request.target).has_timer(timer)

    def _change_timer(self, request: Request, change: host_pb2.TimerChange) -> None:
        actor = request.target
        name = change.name
        call = change.call
        timers = self._node.record(actor).named_timers
        if not change.HasField("call"):
            timers.pop(name, None)
            return
        due = self._due_of(call) or self._node.clock.now()
        payload = call.payload if call.HasField("payload") else None
        timer = timers[name] = PendingTimer(name, call.action, any_value(payload), due)
        metadata = {**call.metadata, TIMER_ENTRY: name}
        effect = Effect(actor, call.action, timer.argument, actor, due=due, metadata=metadata)
        self._later(due, effect, payload, request, timer)

    def _due_of(self, effect: host_pb2.Effect) -> datetime | None:
        if effect.delay_ms:
            return self._node.clock.now() + timedelta(milliseconds=effect.delay_ms)
        return from_millis(effect.due_at_ms)

    def _tell(self, request: Request, effect: host_pb2.Effect) -> None:
        now = self._node.clock.now()
        due = self._due_of(effect)
        payload = effect.payload if effect.HasField("payload") else None
        target = effect.target
        call = Effect(
            ActorId(target.type, target.key, target.system or request.target.system),
            effect.action,
            any_value(payload),
            request.target,
            due=due,
            metadata=dict(effect.metadata),
        )
        self.effects.append(call)
        if call.target.type in self._node.actors or call.target.type in self._node.stubs:
            self._later(due or now, call, payload, request)

    def publish(
        self,
        source: ActorId | None,
        channel: str,
        payload: Payload,
        metadata: Mapping[str, str],
    ) -> None:
        """Publishes a message from an actor or, if `source` is None, from the test."""
        if source is not None:
            message = Broadcast(channel, any_value(payload), source, dict(metadata))
            self.broadcasts.append(message)
        self._node.begin_named()
        for actor, record in list(self._node.records.items()):
            for subscription in record.bound.definition.channels:
                if subscription.name == channel and _is_subscribed(record, subscription):
                    effect = Effect(
                        actor,
                        subscription.action,
                        any_value(payload),
                        source or actor,
                        metadata={**metadata, "callboard-channel": channel},
                    )
                    self._later(self._node.clock.now(), effect, payload)

    def _later(
        self,
        due: datetime,
        effect: Effect,
        payload: Payload | None,
        turn: Request | None = None,
        timer: PendingTimer | None = None,
    ) -> None:
        """Schedules a tell or timer of `turn`, or a channel message if `turn` is None."""
        # A time in the past counts as now, so that the call cannot overtake earlier ones.
        due = max(due, self._node.clock.now())
        request = Request(
            target=effect.target,
            action=effect.action,
            payload=payload,
            request_id=uuid7(),
            timeout=None,
            created_at=due,
            metadata=effect.metadata,
            caller=effect.caller,
            principal=None if turn is None else turn.principal,
            named_timer=timer,
            told=True,
        )
        queue = None if turn is None else (turn.target, effect.target)
        self._queues.add(due, effect, request, queue)

    async def _deliver(
        self, effect: Effect, request: Request, queue: tuple[ActorId, ActorId] | None = None
    ) -> None:
        """Attempts a delivery, and schedules a retry if the action's retry policy requires one."""
        error = await self._attempt_delivery(effect, request)
        self.failed[:] = [one for one in self.failed if one[0] is not effect]
        pause = None
        if error is not None:
            self.failed.append((effect, error))
            bound = self._node.actors.get(effect.target.type)
            pause = pause_after(bound, effect.action, error, request.attempt)
        if pause is not None and request.told and not self._is_cancelled(request):
            next_request = replace(request, attempt=request.attempt + 1)
            self._queues.add(self._node.clock.now() + pause, effect, next_request, queue)
        elif request.named_timer is not None:
            record = self._node.record(request.target)
            if record.has_timer(request.named_timer):  # false if the action replaced the timer
                del record.named_timers[request.named_timer.name]

    async def _attempt_delivery(self, effect: Effect, request: Request) -> CallError | None:
        """Makes an attempt and returns its error, if any. Lost calls are retried immediately."""
        for attempt in range(1, ATTEMPTS_MAX + 1):
            try:
                result = await self._node.answer(effect, request)
                return CallError.from_proto(result.error) if result.HasField("error") else None
            except CallFailedError as refused:
                is_retryable = refused.error.retry in (Retry.SAFE, Retry.SAME_ID)
                if not is_retryable or attempt == ATTEMPTS_MAX:
                    return refused.error
        raise AssertionError("the last attempt returns")

    async def settle(self) -> None:
        """Delivers everything that is due."""
        if _DELIVERING.get():
            return
        async with self._settling:
            token = _DELIVERING.set(True)
            try:
                for _ in range(DELIVERIES_MAX):
                    delivery = self._queues.pop(self._node.clock.now())
                    if delivery is None:
                        return
                    await self._deliver(delivery.effect, delivery.request, delivery.queue)
            finally:
                _DELIVERING.reset(token)
        raise RuntimeError(
            f"more than {DELIVERIES_MAX} deliveries at once; check for an endless loop of tells"
        )

    async def advance(self, to: datetime) -> None:
        """Advances time, stopping at each delivery, timer and deactivation."""
        await self.settle()
        while (step := self._step(to)) is not None:
            self._node.clock.set(step)
            await self.settle()
            for actor, record in list(self._node.records.items()):
                await self._fire(actor, record, step)
            await self.settle()
            self._node.deactivate_idle()
        self._node.clock.set(to)

    def _step(self, to: datetime) -> datetime | None:
        """Returns the time of the next event up to `to`, or None."""
        due = self._queues.next_due
        times = [] if due is None else [due]
        for record in self._node.records.values():
            if record.active:
                times += record.timers.values()
                times += [record.idle_at] if record.idle_at is not None else []
        step = min(times, default=None)
        return None if step is None or step > to else max(step, self._node.clock.now())

    async def _fire(self, actor: ActorId, record: ActorRecord, now: datetime) -> None:
        """Runs the timers of an actor that are due."""
        for timer in record.bound.definition.settings.timers:
            due = record.timers.get(timer.action)
            if not record.active or due is None or due > now:
                continue
            record.timers[timer.action] = now + timer.every
            metadata = {TIMER_ENTRY: timer.action}
            request = Request(
                target=actor,
                action=timer.action,
                payload=None,
                request_id=uuid7(),
                timeout=None,
                created_at=now,
                metadata=metadata,
                timer=True,
            )
            effect = Effect(actor, timer.action, None, actor, metadata=metadata)
            await self._deliver(effect, request)


def _is_subscribed(record: ActorRecord, subscription: Channel) -> bool:
    is_named = record.bound.definition.kind == Kind.NAMED
    deliver = subscription.deliver or (Deliver.EVERY if is_named else Deliver.ACTIVE)
    return is_named or record.exists if deliver == Deliver.EVERY else record.active
