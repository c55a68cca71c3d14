"""One call of a workflow function, following docs/workflow-protocol.md."""

from __future__ import annotations

import asyncio
import builtins
import contextvars
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, TypeVar

from . import turnresults
from .codec import Codec, fill_payload
from .errors import CallError, PayloadError
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.host.v1.host_pb2 import Cancelled, Turn, TurnResult
from .protocol.callboard.type.v1.type_pb2 import ActorId, Payload
from .stacktraces import stack_trace
from .streamcalls import StreamCalls
from .threads import Threads
from .turnprotocols import Link
from .workflowdef import WorkflowDef
from .workfloworder import OutcomeQueue
from .workflowstep import ATTEMPT, Attempt, RunningStep, StepBody, describe_exception

T = TypeVar("T")
#: Takes the name of the compensation, and a function that decodes the operation's result.
_Compensate = Callable[[str, Callable[[], Any]], Awaitable[object]]

WATCH_AFTER_SECONDS = 0.1
IDLE_SECONDS = 0.002
#: How many operations raise CancelledError after the end. Later ones never return, because a loop
#: that catches every exception would otherwise stall the event loop.
LATE_OPERATIONS_MAX = 1_000


@dataclass(slots=True)
class _Operation:
    """A request whose outcome is pending. Attempts and compensations run in their own tasks, so
    that they are reported even if the waiting task is cancelled.
    """

    request: pb.WorkflowRequest
    body: StepBody | None = None
    outcome: asyncio.Future[pb.WorkflowResponse] = field(default_factory=asyncio.Future)
    context: contextvars.Context = field(default_factory=contextvars.copy_context)


def decode(codec: Codec[T], payload: Payload) -> T:
    """Decodes a payload that may be empty. Raises `PayloadError`."""
    return codec.decode(payload) if payload.content_type else codec.missing()


class Execution:
    """Sends the function's requests to the node, and follows the responses."""

    def __init__(
        self,
        definition: WorkflowDef[Any, Any],
        actor: ActorId,
        turn: Turn,
        link: Link,
        threads: Threads,
    ) -> None:
        self.definition = definition
        self.actor = actor
        self.compensations: dict[str, tuple[Codec[Any], _Compensate]] = {}
        self.stream_calls = StreamCalls(link, turn.turn_id, asyncio.get_running_loop())
        self._turn = turn
        self._link = link
        self._threads = threads
        self._ended = asyncio.Event()
        self._outcomes = OutcomeQueue()
        self._index = 0
        self._late_operations = 0
        self._pending: dict[int, _Operation] = {}
        self._unfinished: set[asyncio.Future[Any]] = set()

    async def run(self, handle: object) -> None:
        """Calls the function with its handle. Returns as soon as the turn has been answered."""
        self.spawn(self._execute(handle))
        await self._ended.wait()

    def cancel(self) -> None:
        """Suspends the execution, unless it has ended."""
        self._end(TurnResult(cancelled=Cancelled()))

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        """Starts a task that ends with the execution."""
        return self._track(asyncio.create_task(work))

    def encode(self, codec: Codec[T], value: T | None) -> Payload:
        """Encodes a value. Raises TypeError or ValueError if it cannot be sent."""
        payload = Payload()
        if value is not None:
            fill_payload(payload, codec, value)
        if 0 < (limit := self._link.payload_bytes_max) < (size := len(payload.data)):
            raise ValueError(f"the value has {size} bytes, the limit is {limit}; pass a reference")
        return payload

    async def check_usable(self, name: str) -> None:
        """Raises an exception unless the current task may start an operation."""
        if ATTEMPT.get() is not None:
            raise RuntimeError(f"operation {name!r} is inside a step, which a replay does not run")
        if self._ended.is_set():
            self._late_operations += 1
            if self._late_operations > LATE_OPERATIONS_MAX:
                await asyncio.Future()
            raise asyncio.CancelledError

    async def request(
        self, request: pb.WorkflowRequest, body: StepBody | None = None
    ) -> pb.WorkflowResponse:
        """Returns the final response to a request."""
        await self.check_usable(request.name)
        try:
            response = await self._start(_Operation(request, body))
        except asyncio.CancelledError:
            if request.name and not self._ended.is_set():
                self._abandon(request.name)
            raise
        await self.check_usable(request.name)
        return response

    def answer(self, response: pb.WorkflowResponse) -> None:
        """Handles a response of the node."""
        operation = self._pending.pop(response.index, None)
        if operation is None:
            return
        if response.HasField("attempt"):
            operation.context.run(self.spawn, self._attempt(operation, response.attempt))
        elif response.HasField("undo"):
            operation.context.run(self.spawn, self._compensate(operation, response.undo))
        elif not operation.request.HasField("watch"):
            self._outcomes.put(operation.outcome, response)
        elif not operation.outcome.done():
            operation.outcome.set_result(response)

    async def report_idle(self, number: int) -> None:
        """Answers an idle check after the function's runnable code has run."""
        await self._outcomes.settled.wait()
        await asyncio.sleep(IDLE_SECONDS)
        await asyncio.sleep(IDLE_SECONDS)
        self._send(pb.WorkflowRequest(idle=number))

    def _abandon(self, name: str) -> None:
        # A replay repeats a cancellation only if an outcome has caused it.
        if not self._outcomes.settled.is_set():
            self._send(pb.WorkflowRequest(name=name, abandon=pb.WorkflowEmpty()))
            return
        error = RuntimeError(
            f"operation {name!r} was cancelled by a timer or another event that a replay cannot "
            "repeat; instead of asyncio.wait_for or asyncio.timeout, use timeout= or wf.race"
        )
        finish, result = _describe_failure(error)
        # The request must leave before the function can start another operation.
        response = self._start(_Operation(pb.WorkflowRequest(finish=finish)))
        response.add_done_callback(lambda _: self._end(result))

    async def _execute(self, handle: object) -> None:
        try:
            self._end(await self._call_function(handle))
        except Exception as error:
            self._crash(error)

    async def _call_function(self, handle: object) -> TurnResult:
        definition = self.definition
        assert definition.function is not None, "the host has checked it"
        try:
            argument = decode(definition.input, self._turn.payload)
        except PayloadError as error:
            return TurnResult(error=turnresults.bad_argument(definition.name, error).to_proto())
        finish = pb.WorkflowFinish()
        try:
            value = await definition.function(handle, argument)
            result = TurnResult(reply=self.encode(definition.result, value))
        except (KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:
            await self.check_usable("")
            finish, result = _describe_failure(error)
        await self.request(pb.WorkflowRequest(finish=finish))
        return result

    async def _attempt(self, operation: _Operation, attempt: pb.StepAttempt) -> None:
        assert operation.body is not None, "only steps have attempts"
        name = operation.request.name
        key = attempt.idempotency_key
        info = Attempt(attempt.number, key)
        step = RunningStep(name, operation.body, info, self._threads, self.stream_calls)
        traced = Turn(action=name, request_id=key, attempt=attempt.number)
        traced.metadata.update(self._turn.metadata)
        task = self.spawn(step.run(self.actor, traced))
        try:
            await asyncio.wait([task], timeout=WATCH_AFTER_SECONDS)
            if not task.done():
                watch = pb.WorkflowRequest(name=name, watch=pb.WorkflowEmpty())
                stop = self._start(_Operation(watch))
                either: list[asyncio.Future[Any]] = [task, stop]
                await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
                if not task.done():
                    step.abort()
                    await asyncio.wait([task], timeout=stop.result().stop_within_ms / 1000)
        except asyncio.CancelledError:
            step.attempt.aborted.set()
            raise
        report = task.result() if task.done() else pb.StepReport()
        operation.request = pb.WorkflowRequest(name=name, report=report)
        self._send(operation.request, operation)

    async def _compensate(self, operation: _Operation, undo: pb.UndoOperation) -> None:
        try:
            codec, compensate = self.compensations[undo.of]
            value = undo.value
            await compensate(undo.name, lambda: codec.decode(value) if value.content_type else None)
        except Exception as error:
            self._crash(error)
        self._send(operation.request, operation)

    def _start(self, operation: _Operation) -> asyncio.Future[pb.WorkflowResponse]:
        self._send(operation.request, operation)
        return self._track(operation.outcome)

    def _track(self, future: asyncio.Future[T]) -> asyncio.Future[T]:
        self._unfinished.add(future)
        future.add_done_callback(self._unfinished.discard)
        if self._ended.is_set():
            future.cancel()
        return future

    def _send(self, request: pb.WorkflowRequest, operation: _Operation | None = None) -> None:
        self._index += 1
        request.turn_id = self._turn.turn_id
        request.index = self._index
        frame = None if self._ended.is_set() else self._link.frame(request.ByteSize())
        if frame is not None:
            frame.workflow_request.CopyFrom(request)
            if operation is not None:
                self._pending[request.index] = operation

    def _crash(self, error: Exception) -> None:
        failure = describe_exception(error).to_proto()
        self._end(TurnResult(error=failure, stack_trace=stack_trace(error)))

    def _end(self, result: TurnResult) -> None:
        if self._ended.is_set():
            return
        self._ended.set()
        result.turn_id = self._turn.turn_id
        if (frame := self._link.frame(result.ByteSize())) is not None:
            frame.result.CopyFrom(result)
        self._pending.clear()
        self.compensations.clear()
        for future in self._unfinished:
            future.cancel()


def _describe_failure(error: BaseException) -> tuple[pb.WorkflowFinish, TurnResult]:
    finish = pb.WorkflowFinish()
    cause = _main_cause(error)
    if isinstance(cause, CallError):
        cause.fill(finish.failure)
        return finish, TurnResult(error=finish.failure)
    describe_exception(cause).fill(finish.exception)
    finish.stack_trace = stack_trace(error)
    return finish, TurnResult(error=finish.exception, stack_trace=finish.stack_trace)


def _main_cause(error: BaseException) -> BaseException:
    """Unwraps the errors of a TaskGroup. A bug takes precedence, so that it blocks the run."""
    if not isinstance(error, getattr(builtins, "BaseExceptionGroup", ())):
        return error
    group: Any = error
    causes = [_main_cause(one) for one in group.exceptions]
    return next((one for one in causes if not isinstance(one, CallError)), causes[0])
