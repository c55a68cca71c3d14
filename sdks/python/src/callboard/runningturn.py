"""The runtime state of a turn that is executing."""

import asyncio
import math
import threading
from collections.abc import Awaitable
from concurrent.futures import CancelledError as ThreadCancelled
from concurrent.futures import Future
from datetime import timedelta
from typing import Any, TypeVar

from . import logs
from .callids import FIRST_READ_INDEX, KEY_ENTRY, CallIds, derived_id
from .codec import fill_payload
from .definition import ActionDef, ActorDef
from .errors import CallError, Code
from .ids import ActorId
from .protocol.callboard.host.v1.host_pb2 import (
    Turn,
    TurnCall,
    TurnCallResult,
    Workflow,
)
from .protocol.callboard.type.v1 import type_pb2
from .protocol.callboard.type.v1.type_pb2 import Payload
from .ref import CallOptions
from .sideeffects import Next, SideEffects, fill_target, too_large
from .streamcalls import StreamCalls, StreamWriters
from .streamwriter import StreamWriter
from .telemetry import TurnSpan
from .turnprotocols import StreamWindow, TurnRuntime, TurnSource

LOG = logs.logger("callboard.host")
T = TypeVar("T")


class RunningTurn:
    """A running turn: its timeout, cancellation, nested calls and side effects."""

    __slots__ = (
        "_beat",
        "_calls",
        "_executor",
        "_next_call",
        "_next_read",
        "_thread_wait",
        "_timeout",
        "actor",
        "answered",
        "began",
        "cancel_seen",
        "cancelling",
        "deadline",
        "ended",
        "in_thread",
        "link",
        "names",
        "outputs",
        "reply_metadata",
        "span",
        "stream",
        "succeeded",
        "tags",
        "task",
        "timed_out",
        "turn",
        "turn_id",
        "writers",
    )

    def __init__(
        self,
        executor: TurnRuntime,
        link: TurnSource,
        actor: type_pb2.ActorId,
        turn: Turn,
        tags: dict[str, str],
        task: asyncio.Task[None] | None,
    ) -> None:
        self._executor = executor
        self.link = link
        self.actor = actor
        self.turn = turn
        self.turn_id = turn.turn_id
        #: The start time in seconds, by the event loop's clock.
        self.began = executor.loop.time()
        self._timeout = turn.timeout_ms / 1000 or math.inf
        #: The earliest time for the next heartbeat.
        self._beat = self.began
        self.deadline = self.began + self._timeout
        self.tags = tags
        self.task = task
        self.cancelling = False
        self.timed_out = False
        #: True if the action has observed the cancellation through `ctx.cancelled`.
        self.cancel_seen = False
        #: True once a result was sent.
        self.answered = False
        #: Whether the turn has replied, and has not deleted the actor.
        self.succeeded = False
        self.in_thread = False
        #: True once the action returned or raised.
        self.ended = False
        #: The side effects to apply if the turn commits. Created lazily.
        self.outputs: SideEffects | None = None
        #: Reply metadata that the action has set and that is not sent yet.
        self.reply_metadata: dict[str, str] | None = None
        #: The output stream of a streaming action.
        self.stream: StreamWindow | None = None
        #: The writers to resumable streams. Created lazily.
        self.writers: StreamWriters[StreamCalls] | None = None
        #: The turn's span, if tracing is enabled.
        self.span: TurnSpan | None = None
        self._next_call = 0
        self._next_read = FIRST_READ_INDEX
        #: The request ids for calls in a saga step, or None outside a step.
        self.names: CallIds | None = None
        self._calls: dict[int, asyncio.Future[Payload]] | None = None
        self._thread_wait: Future[Any] | None = None

    def now(self) -> float:
        """Returns the Unix time in seconds, by the executor's clock."""
        return self._executor.clock()

    @property
    def key(self) -> str:
        """The turn's idempotency key, which is the same for all attempts."""
        if self.names is not None:
            return self.names.key
        return self.turn.metadata.get(KEY_ENTRY) or self.turn.request_id

    @property
    def me(self) -> ActorId:
        """The actor that runs the turn."""
        return ActorId(self.actor.type, self.actor.key, self.actor.system or "default")

    @property
    def definition(self) -> ActorDef[Any]:
        """The type of the actor that runs the turn."""
        return self._executor.definition(self.actor.type)

    def servers(self) -> set[str]:
        """Returns the addresses of the nodes that this host serves."""
        return self._executor.servers()

    def check_open(self) -> None:
        """Raises RuntimeError if the turn has ended, because changes would not be stored."""
        if self.ended:
            raise RuntimeError(
                "the turn has ended, and the state cannot be changed; await the task in the "
                "action, or have it call an action"
            )

    def side_effects(self) -> SideEffects:
        """Returns the turn's side effects, for adding to them. Raises RuntimeError
        after the turn.
        """
        if self.ended:
            raise RuntimeError("the turn has ended, so its context cannot trigger side effects")
        if self.outputs is None:
            self.outputs = SideEffects(
                self.link.link.payload_bytes_max, self.turn.metadata, self.span
            )
        return self.outputs

    def write_stream(self, stream: ActorId, part: str) -> StreamWriter:
        """Returns a writer to a resumable stream."""
        if self.ended:
            raise RuntimeError("the turn has ended, so its context cannot write to a stream")
        if self.cancelling:
            raise asyncio.CancelledError
        if self.writers is None:
            calls = StreamCalls(self.link.link, self.turn_id, self._executor.loop, self.heartbeat)
            self.writers = StreamWriters(calls)
        return self.writers.open(stream, part)

    def workflow(self, following: Next[Any] | None) -> Workflow | None:
        """Returns the turn's side effects as protobuf, or None if there are none."""
        if self.outputs is None and following is None:
            return None
        return self.side_effects().filled(following)

    def attach(self, name: str, value: str) -> None:
        """Adds reply metadata. Validates it here, so that the error is raised in the action."""
        if self.ended:
            raise RuntimeError("the turn has ended, so reply metadata cannot be set")
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(
                f"the name and value of reply metadata must be str, not {name!r}: {value!r}"
            )
        entries = {**(self.reply_metadata or {}), name: value}
        size = sum(len((key + text).encode()) for key, text in entries.items())
        if size > METADATA_BYTES_MAX:
            raise too_large("METADATA_TOO_LARGE", "reply metadata", size, METADATA_BYTES_MAX)
        self.reply_metadata = entries

    @property
    def attached_bytes(self) -> int:
        """The space to reserve in a frame for reply metadata."""
        return METADATA_BYTES_MAX if self.reply_metadata else 0

    @property
    def held(self) -> bool:
        """True while the turn waits for a slow stream reader. This time does not count toward its
        timeout.
        """
        return self.stream is not None and self.stream.held

    def renew(self) -> None:
        """Restarts the timeout locally, without notifying the node."""
        self.deadline = self._executor.loop.time() + self._timeout

    def remaining(self) -> float:
        """Returns the seconds until the turn times out."""
        return max(0.0, self.deadline - self._executor.loop.time())

    def heartbeat(self) -> None:
        """Restarts the timeout, both locally and at the node."""
        loop = self._executor.loop
        now = loop.time()
        if now < self._beat or self.ended or self.cancelling:
            return
        self._beat = now + min(HEARTBEAT_SECONDS, self._timeout / 3)
        self.deadline = now + self._timeout
        if threading.get_ident() == self._executor.thread:
            self.link.alive([self.turn_id])
        else:
            loop.call_soon_threadsafe(self.link.alive, [self.turn_id])

    def elapsed(self) -> float:
        """Returns the seconds since the action started."""
        return self._executor.loop.time() - self.began

    @property
    def overdue(self) -> bool:
        """True if the deadline has passed, or is so close that the node may consider it passed."""
        if self.held:
            return False
        return self._executor.loop.time() >= self.deadline - min(0.5, self._timeout / 10)

    def cancel(self) -> None:
        """Requests cancellation: an async action gets CancelledError, and a plain one sees
        `ctx.cancelled`.
        """
        if self.cancelling:
            return
        self.cancelling = True
        if self.writers is not None:
            self.writers.cancel()
        if not self.in_thread and self.task is not None:
            self.task.cancel()
        elif self._thread_wait is not None:
            self._thread_wait.cancel()

    async def call(
        self, target: ActorId, action: ActionDef[Any, Any], argument: object, options: CallOptions
    ) -> Payload:
        """Calls another actor through the link and waits for the reply."""
        if self.ended:
            raise RuntimeError("the turn has ended, so its context cannot make calls")
        call = TurnCall(turn_id=self.turn_id, call_index=self._next_call, action=action.name)
        fill_target(call.target, target)
        if argument is not None:
            fill_payload(call.payload, action.argument, argument)
        limit = self.link.link.payload_bytes_max
        if limit and len(call.payload.data) > limit:
            raise too_large("PAYLOAD_TOO_LARGE", "argument", len(call.payload.data), limit)
        call.timeout_ms = timeout_millis(options.get("timeout"))
        if self.span is not None:  # otherwise the node propagates the turn's trace context
            call.metadata.update(self.span.entries())
        call.metadata.update(options.get("metadata") or {})
        frame = self.link.link.frame(len(call.payload.data))
        if frame is None:
            raise link_broken()
        names = None if action.query else self.names
        number = 0 if names is None else names.next()
        if action.query:
            call.call_index = self._next_read
            self._next_read += 1
        else:
            if names is not None:
                call.request_id = names.id(number)
                call.metadata[KEY_ENTRY] = f"{names.key}/{number}"
            elif KEY_ENTRY in self.turn.metadata:
                call.request_id = derived_id(
                    self.turn.metadata[KEY_ENTRY], self.me, self._next_call
                )
            self._next_call += 1
        frame.call.CopyFrom(call)
        index = call.call_index
        if self._calls is None:
            self._calls = {}
        answer: asyncio.Future[Payload] = self._executor.loop.create_future()
        self._calls[index] = answer
        try:
            return await answer
        except CallError as error:
            if names is not None:
                names.failed(number, error)
            raise
        finally:
            del self._calls[index]

    def answer(self, result: TurnCallResult) -> None:
        """Completes one of the turn's nested calls."""
        if self.writers is not None:
            self.writers.calls.answer(result)
        future = self._calls.get(result.call_index) if self._calls else None
        if future is None or future.done():
            return
        if result.HasField("error"):
            future.set_exception(CallError.from_proto(result.error))
        else:
            future.set_result(result.reply)

    def wait(self, awaitable: Awaitable[T]) -> T:
        """Blocks the turn's thread until the awaitable is done on the host's loop."""
        if threading.get_ident() == self._executor.thread:
            raise RuntimeError(
                "ctx.wait is for actions that are plain functions; in an async action use await"
            )
        if self.cancelling:
            raise ThreadCancelled
        waiting = asyncio.run_coroutine_threadsafe(
            self._executor.threads.outside(awaitable), self._executor.loop
        )
        self._thread_wait = waiting
        try:
            return waiting.result()
        finally:
            self._thread_wait = None


def log_timeout(running: RunningTurn) -> None:
    """Logs that a turn was cancelled because it timed out."""
    actor = running.actor
    turn = running.turn
    LOG.warning(
        "%s/%s: action %s (attempt %d) timed out after %.1f s; increase "
        "@action(turn_timeout=...) and the caller's timeout, or call ctx.heartbeat() while the "
        "action runs",
        actor.type,
        actor.key,
        turn.action,
        turn.attempt,
        running.elapsed(),
    )


def link_broken() -> CallError:
    """Returns the error for a nested call whose session has ended. The node reruns the turn."""
    return CallError(
        Code.UNAVAILABLE,
        "NOT_OWNER",
        "the session with the node was lost; the turn will run again on another session",
    )


def timeout_millis(timeout: float | timedelta | None) -> int:
    """Converts a timeout to milliseconds, or to 0 if there is none."""
    if timeout is None:
        return 0
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    if seconds <= 0 or math.isnan(seconds):
        raise ValueError(f"a timeout must be positive, not {timeout}")
    return min(max(1, round(seconds * 1000)), 0xFFFFFFFF)


#: The minimum interval between the heartbeats of a turn.
HEARTBEAT_SECONDS = 1.0
#: The size limit of reply metadata, counting names and values.
METADATA_BYTES_MAX = 8 * 1024
