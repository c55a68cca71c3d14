"""Runs a test's turns on the host's executor, with a node's timeouts and attempts."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from ..actor import BoundActor
from ..actorlog import READ_LOG
from ..callids import FIRST_READ_INDEX, FIRST_WRITE_INDEX
from ..context import PRINCIPAL_ENTRY
from ..errors import CallError, Code, Retry
from ..executor import Executor
from ..features import QUERIES_MINOR
from ..protocol.callboard.host.v1.host_pb2 import (
    ConnectRequest,
    HostFrame,
    TurnCall,
    TurnCallResult,
    TurnResult,
    TurnRun,
)
from ..protocol.callboard.type.v1.type_pb2 import Payload
from ..sideeffects import fill_target
from ..transport import deadline_exceeded
from . import limits
from .chains import crashed_host
from .model import ActorRecord, CallFailedError, Request
from .rules import CALL_TIMEOUT, turn_timeout, uncaught

#: The number of attempts for a turn that times out.
TURN_ATTEMPTS_MAX = 3
#: How long a node waits before the last attempt. The kit does not wait, but subtracts this time
#: from the caller's timeout.
LAST_ATTEMPT_PAUSE_SECONDS = 3.0


@dataclass
class _Attempt:
    """One attempt of a turn."""

    request: Request
    result: asyncio.Future[TurnResult]
    timed_out: bool = False
    streamed: bool = False


class TurnRunner:
    """The kit's side of a host session. Belongs to one event loop."""

    payload_bytes_max = limits.PAYLOAD_BYTES_MAX
    state_bytes_max = limits.STATE_BYTES_MAX
    message_bytes_max = limits.MESSAGE_BYTES_MAX
    protocol_minor = QUERIES_MINOR
    server = ""

    def __init__(
        self,
        actors: Mapping[str, BoundActor],
        clock: Callable[[], float],
        answer: Callable[[Request, TurnCall], Awaitable[Payload]],
    ) -> None:
        """`answer` is the callback that executes the calls which actions make to other actors."""
        self.loop = asyncio.get_running_loop()
        self._executor = Executor(actors, clock)
        self._turns = self._executor.attach(self)
        self._answer = answer
        self._last_turn = 0
        self._batch = ConnectRequest()
        self._attempts: dict[int, _Attempt] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def run(self, record: ActorRecord, request: Request) -> TurnResult:
        """Runs a turn, retrying on timeout. Raises `CallFailedError` if there is no outcome."""
        limit = turn_timeout(record.bound, request.action).total_seconds()
        call_timeout = CALL_TIMEOUT if isinstance(request.timeout, str) else request.timeout
        left = math.inf if call_timeout is None else call_timeout.total_seconds()
        for earlier in range(TURN_ATTEMPTS_MAX):
            # The default call timeout prevents further attempts, but never interrupts a running
            # attempt. Tests of long jobs therefore do not need to set a timeout.
            cutoff = math.inf if request.timeout == "default" else left
            started_at = self.loop.time()
            timeout = min(limit, cutoff)
            attempt = _Attempt(request, self.loop.create_future())
            await self._attempt(attempt, _run_of(record, request, earlier, timeout), cutoff)
            if not attempt.timed_out:
                return limits.checked(attempt.result.result(), record.named_timers)
            left -= max(timeout, self.loop.time() - started_at)
            if left > 0 and attempt.streamed:
                text = "the turn timed out after its first message"
                raise CallFailedError(
                    CallError(Code.ABORTED, "STREAM_INTERRUPTED", text, retry=Retry.SAME_ID)
                )
            if earlier == TURN_ATTEMPTS_MAX - 2:
                left -= LAST_ATTEMPT_PAUSE_SECONDS
            if left <= 0:
                raise CallFailedError(deadline_exceeded())
        return crashed_host()

    async def _attempt(self, attempt: _Attempt, run: TurnRun, left: float) -> None:
        self._last_turn += 1
        turn_id = run.turns[0].turn_id = self._last_turn
        self._attempts[turn_id] = attempt
        self._executor.run(run, self._turns)
        try:
            # Enforce the caller's timeout here. Heartbeats extend only the turn's timeout.
            await asyncio.wait({attempt.result}, timeout=None if left == math.inf else left)
        finally:
            del self._attempts[turn_id]
            if not attempt.result.done():
                attempt.timed_out = True
                self._turns.cancel(turn_id)

    def grant(self, turn_id: int, size: int) -> None:
        """Adds bytes to the window of a streaming action."""
        self._turns.grant(turn_id, size)

    def frame(self, size: int) -> HostFrame | None:
        """Takes the executor's frames, as a session would."""
        # Mark overdue turns as timed out, because a node would ignore their results. An action can
        # return late if it blocks the loop or catches its cancellation.
        for turn_id, running in self._turns.running.items():
            late = running.timed_out or (not running.held and running.remaining() == 0)
            if late and turn_id in self._attempts:
                self._attempts[turn_id].timed_out = True
        if not self._batch.frames:
            self.loop.call_soon(self._flush)
        return self._batch.frames.add()

    def _flush(self) -> None:
        batch, self._batch = self._batch, ConnectRequest()
        # Serialize the frames, as a real session would.
        for frame in ConnectRequest.FromString(batch.SerializeToString()).frames:
            if frame.HasField("result"):
                uncaught(frame.result)
                attempt = self._attempts.get(frame.result.turn_id)
                if attempt is not None and not attempt.result.done():
                    attempt.result.set_result(frame.result)
            elif frame.HasField("message"):
                attempt = self._attempts.get(frame.message.turn_id)
                if attempt is not None and attempt.request.reader is not None:
                    attempt.streamed = True
                    attempt.request.reader(frame.message)
            elif frame.HasField("call"):
                task = self.loop.create_task(self._call(frame.call))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)

    async def _call(self, call: TurnCall) -> None:
        result = TurnCallResult(turn_id=call.turn_id, call_index=call.call_index)
        attempt = self._attempts.get(call.turn_id)
        if attempt is None:
            return
        try:
            is_counted = call.call_index < FIRST_WRITE_INDEX
            if is_counted and call.call_index % FIRST_READ_INDEX >= limits.TURN_CALLS_MAX:
                text = f"a turn can make at most {limits.TURN_CALLS_MAX} calls; split the work"
                raise CallError(Code.INVALID_ARGUMENT, "INVALID_ARGUMENT", text)
            if call.action != READ_LOG.name:
                limits.check_action(call.action)
            limits.check_call(call.target, call.payload, call.metadata, call.request_id)
            result.reply.CopyFrom(await self._answer(attempt.request, call))
        except CallError as error:
            error.fill(result.error)
        self._turns.answer(result)


def _run_of(record: ActorRecord, request: Request, earlier: int, timeout: float) -> TurnRun:
    """Builds the frame for an attempt. `earlier` is the number of previous attempts."""
    run = TurnRun(activation_id=record.activations, epoch=1, tags=record.tags)
    fill_target(run.actor, request.target)
    if record.state is not None:
        run.state_full.CopyFrom(record.state)
    action = record.bound.actions.get(request.action)
    turn = run.turns.add(
        action=request.action,
        request_id=request.request_id,
        created_at_ms=round(request.created_at.timestamp() * 1000),
        attempt=request.attempt + earlier,
        timeout_ms=min(max(1, round(timeout * 1000)), 0xFFFFFFFF),
        metadata=_metadata(request),
        revision=record.revision + 1,
        read_only=action is not None and action.read_only,
        # A window of 1 byte streams one message at a time. With a "before-commit" fault, send no
        # messages, because a turn can be rerun only if none of its messages was read.
        window_bytes=1 if request.reader and request.fault != "before-commit" else 0,
    )
    if request.payload is not None:
        turn.payload.CopyFrom(request.payload)
    if request.caller is not None:
        fill_target(turn.caller, request.caller)
    for one in request.chain:
        fill_target(turn.chain.add(), one)
    return run


def _metadata(request: Request) -> dict[str, str]:
    """Returns the turn's metadata. Only the node may set the principal."""
    entries = {name: one for name, one in request.metadata.items() if name != PRINCIPAL_ENTRY}
    return {**entries, PRINCIPAL_ENTRY: request.principal} if request.principal else entries
