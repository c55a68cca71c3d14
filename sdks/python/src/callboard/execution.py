"""One call of a workflow function, following docs/workflow-protocol.md."""

import asyncio
import contextvars
import copy
import functools
import secrets
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Any, TypeVar

from . import cleanups, foreignwaits, positionnames, sentlosses, turnresults
from .attempts import Attempts, HostedAttempt
from .branches import OWNER, RACED, Branches, outside
from .codec import Codec, fill_payload
from .compensations import Compensations
from .errors import PayloadError
from .features import ATTEMPTS_MINOR
from .losers import SignalWaits
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.host.v1.host_pb2 import Cancelled, Turn, TurnResult
from .protocol.callboard.type.v1.type_pb2 import ActorId, Payload, RetryPolicy
from .racebranches import ENCLOSING
from .sortedsets import with_stable_order
from .stacktraces import stack_trace
from .stepvalues import describe_ignored
from .streamcalls import StreamCalls
from .turnprotocols import Link
from .unstablefields import find_changed, find_generated
from .workflowdef import WorkflowDef
from .workflowfailure import describe_failure
from .workflowstep import ATTEMPT, StepBody, derive_key, describe_exception

T = TypeVar("T")

WATCH_AFTER_SECONDS = 0.1
IDLE_SECONDS = 0.002
NONCE_BYTES = 16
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
    context: contextvars.Context = field(default_factory=outside)
    retry: RetryPolicy | None = None
    #: The attempt whose end the request reports.
    reported: HostedAttempt | None = None


class Execution:
    """Sends the function's requests to the node, and follows the responses."""

    def __init__(
        self,
        definition: WorkflowDef[Any, Any],
        actor: ActorId,
        turn: Turn,
        link: Link,
        attempts: Attempts,
    ) -> None:
        self.definition = definition
        self.actor = actor
        self.compensations = Compensations(self.warn)
        self.stream_calls = StreamCalls(link, turn.turn_id, asyncio.get_running_loop())
        self._turn = turn
        self._link = link
        self._attempts = attempts
        #: The attempts whose end the turn has not confirmed, with the tasks that report them.
        self._own_attempts: dict[HostedAttempt, asyncio.Future[None]] = {}
        #: 0 if the cluster has a node without updates and notices.
        self._number = turn.execution.number
        self._ended = asyncio.Event()
        self._unwinding = asyncio.Event()
        self._branches = Branches(self)
        self.own_objects = self._branches.own_objects
        self.unawaited = self._branches.unawaited
        self.false_signals = self._branches.false_signals
        self.failed_cleanups = self._branches.failed_cleanups
        self._context = outside()
        self._warnings: set[str] = set()
        self._repeated_warnings: list[pb.WorkflowNotice] = []
        self._is_blocked = False
        self._has_returned = False
        self._awaited_outcomes = 0
        self._signals = SignalWaits()
        self._patches: dict[str, asyncio.Future[pb.WorkflowResponse]] = {}
        self._index = 0
        self._late_operations = 0
        self._pending: dict[int, _Operation] = {}
        self._unfinished: set[asyncio.Future[Any]] = set()

    async def run(self, handle: object) -> None:
        """Calls the function with its handle. Returns as soon as the turn has been answered."""
        context = contextvars.copy_context()
        context.run(OWNER.set, self._branches)
        self._branches.put(lambda: context.run(self.spawn, self._execute(handle)))
        await self._ended.wait()

    def cancel(self) -> None:
        """Suspends the execution, unless it has ended."""
        # The end records the objects again, which would hide what a running step has changed.
        if self._own_attempts and not self._branches.is_running:
            self._branches.report_changed_receivers()
        self._end(TurnResult(cancelled=Cancelled()))

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
        """Starts a task that ends with the execution."""
        return self._track(asyncio.create_task(work))

    def encode(self, codec: Codec[T], value: T | None) -> Payload:
        """Encodes a value. Raises TypeError or ValueError if it cannot be sent."""
        payload = Payload()
        if value is not None:
            fill_payload(payload, codec, value)
        if path := find_changed(value, lambda: codec.decode(payload)):
            self.warn(
                "FIELD_NOT_STORED",
                f"the receiver of an input, an argument or a result will read another value in "
                f"{path}, because validators and __post_init__ run again; make them idempotent",
            )
        return self.check_size(payload)

    def decode(self, codec: Codec[T], payload: Payload, subject: str) -> T:
        """Decodes a payload that may be empty. Raises `PayloadError`."""
        if not payload.content_type:
            return codec.missing()
        value: T = with_stable_order(codec.decode(payload))
        if path := find_generated(value, lambda: codec.decode(payload), payload.data):
            self.warn(
                "UNSTABLE_DEFAULT",
                f"the field {path} of {subject} gets a new default in every replay; let the "
                "sender set it, or generate it in a step",
            )
        # These payloads cannot hold the names, so the node compares them between executions.
        if names := positionnames.list_names(value):
            message = (
                f"{subject} is now read with the names {names}; do not renumber an enum or "
                "reorder a named tuple while runs are unfinished"
            )
            self.warn("FIELD_IGNORED", message, key=message)
        return value

    def receive(self, codec: Codec[T], payload: Payload, subject: str) -> T:
        """Like `decode`, for the input or a signal, whose sender may add fields on purpose."""
        value = self.decode(codec, payload, subject)
        for message in describe_ignored(codec, payload, value, subject):
            self.warn("FIELD_IGNORED", message, key=message)
        return value

    def check_size(self, payload: Payload) -> Payload:
        """Returns the payload. Raises ValueError if it is too large to send."""
        if 0 < (limit := self._link.payload_bytes_max) < (size := len(payload.data)):
            raise ValueError(f"the value has {size} bytes, the limit is {limit}; pass a reference")
        return payload

    async def check_usable(self, name: str) -> None:
        """Raises an exception unless the current task may start an operation."""
        _check_outside_step(name)
        if self._ended.is_set():
            await self._unwinding.wait()
            self._late_operations += 1
            if self._late_operations > LATE_OPERATIONS_MAX:
                await asyncio.Future()
            raise asyncio.CancelledError

    async def request(
        self, request: pb.WorkflowRequest, body: StepBody | None = None
    ) -> pb.WorkflowResponse:
        """Returns the final response to a request."""
        signal = request.signal.signal
        stops_others = self.has_pending_operations() and _is_normal_end(request)
        if stops_others or (signal and self._signals.is_awaited(signal)):
            # If an earlier operation was just cancelled, the node must learn of that first.
            await self._branches.defer()
        await self.check_usable(request.name)
        if request.name:
            cleanups.check_postponed(request, self.warn)
        self._check_branch(request)
        if signal:
            request.signal.may_follow_loser = self._signals.begin(request.name, signal)
        if request.HasField("patch"):
            if request.name not in self._patches:
                self._patches[request.name] = self._start(_Operation(request))
            outcome = asyncio.shield(self._patches[request.name])
        else:
            outcome = self._start(_Operation(request, body))
            for branch in ENCLOSING.get():
                branch.add_operation(request, outcome)
        self._awaited_outcomes += 1
        has_value = False
        try:
            with self._branches.receivers.watch(request.name, body and body.function):
                response = await cleanups.await_outcome(request, outcome, self._may_postpone)
            has_value = response.HasField("value")
        except asyncio.CancelledError:
            if request.name and not request.HasField("patch") and not self._ended.is_set():
                self._abandon(request)
            raise
        finally:
            self._awaited_outcomes -= 1
            self._signals.end(request.name, has_value)
        await self.check_usable(request.name)
        return response

    def notify(self, feature: str, request: pb.WorkflowRequest) -> None:
        """Sends a request whose response the function does not wait for."""
        _check_outside_step(feature)
        if self._link.protocol_minor < ATTEMPTS_MINOR:
            raise RuntimeError(f"the node does not support {feature}; upgrade the node")
        self._send(request)

    def answer(self, response: pb.WorkflowResponse) -> None:
        """Handles a response of the node."""
        operation = self._pending.pop(response.index, None)
        if operation is None:
            return
        if (reported := operation.reported) is not None:
            operation.reported = None
            del self._own_attempts[reported]
            reported.remove()
        run = operation.context.run
        if response.HasField("attempt"):
            run(self._begin_attempt, operation, response.attempt)
        elif response.HasField("undo"):
            self._branches.put(lambda: run(self.spawn, self._compensate(operation, response.undo)))
        elif operation.request.HasField("watch"):
            _complete(operation.outcome, response)
        else:
            self._branches.put(functools.partial(_complete, operation.outcome, response))

    def check_idle(self, check: pb.WorkflowIdleCheck) -> None:
        """Answers an idle check when the function has reacted to all earlier responses."""

        def answer() -> None:
            if not check.quick:
                self._branches.report_unawaited()
            if self._has_returned:
                # The losers of races still clean up then.
                self._branches.report_unread_failures()
            request = pb.WorkflowRequest(idle=check.number)
            if self._number and not check.quick and (wait := self._branches.foreign_wait()):
                request.foreign_wait.description = wait.description
                request.foreign_wait.uncertain = wait.is_uncertain
            self._send(request)

        later = asyncio.get_running_loop().call_later
        if check.quick:
            self._branches.put(answer)
        else:
            self._branches.put(
                lambda: later(IDLE_SECONDS, lambda: later(IDLE_SECONDS, self._branches.put, answer))
            )

    def has_pending_operations(self) -> bool:
        """Returns whether the function waits for an outcome."""
        return self._awaited_outcomes > 0

    def warn(self, reason: str, message: str, *, key: str = "") -> None:
        """Sends the first warning with each key, which by default is the reason."""
        if self._number and (key or reason) not in self._warnings:
            self._warnings.add(key or reason)
            notice = pb.WorkflowNotice(reason=reason, message=message)
            # A replay runs no steps, so it may not find these again.
            if reason in ("ARGUMENTS_CHANGED", "FIELD_NOT_STORED"):
                self._repeated_warnings.append(notice)
            self._send(pb.WorkflowRequest(notice=notice))

    def block(self, reason: str, message: str) -> None:
        """Blocks the run, even if it already has a warning of this kind."""
        if self._number:
            notice = pb.WorkflowNotice(reason=reason, message=message, blocks=True)
            self._send(pb.WorkflowRequest(notice=notice))
            self._is_blocked = True

    def _check_branch(self, request: pb.WorkflowRequest) -> None:
        """Reports a request that a replay may not repeat, before it is sent."""
        if not self._branches.is_running:
            self.warn(
                "NATIVE_CONCURRENCY",
                f"{foreignwaits.of_caller().description} runs in a task that the function has not "
                "created, so a replay may change its order; create the task in the function",
            )
        kind = request.WhichOneof("request")
        if kind in ("finish", "restart"):
            self._branches.report_unawaited()
        if _is_normal_end(request):
            self._has_returned = True
            self._branches.report_skipped_cleanups()
            self._branches.report_unread_value()
            self._branches.report_unread_failures()
        if kind in ("signal", "finish", "restart") and (
            unread := self._signals.describe_unread(request.signal.signal)
        ):
            self.warn("OVERLAPPING_WAITS", unread)
        wait = RACED.get() or (self._branches.foreign_cause if kind == "abandon" else "")
        if not wait:
            return
        effect = f"cancelled {request.name!r}" if kind == "abandon" else "decided a race"
        message = f"{wait} has {effect}; {foreignwaits.ADVICE}"
        if self._number:
            self.block("FOREIGN_WAIT", message)
        elif kind == "abandon":
            finish, result = describe_failure(RuntimeError(message))
            response = self._start(_Operation(pb.WorkflowRequest(finish=finish)))
            response.add_done_callback(lambda _: self._end(result))
            self._is_blocked = True

    def _may_postpone(self) -> bool:
        """A cancellation by a native timer must block the run instead."""
        return not self._ended.is_set() and not self._branches.foreign_cause

    def _abandon(self, operation: pb.WorkflowRequest) -> None:
        request = pb.WorkflowRequest(name=operation.name, abandon=pb.WorkflowEmpty())
        self._check_branch(request)
        self._send(request)
        if self._number and operation.HasField("permit"):  # It may already be on its way.
            self._send(pb.WorkflowRequest(name=operation.name, release=pb.WorkflowEmpty()))

    async def _execute(self, handle: object) -> None:
        try:
            self._end(await self._call_function(handle))
        except Exception as error:
            self._crash(error)

    async def _call_function(self, handle: object) -> TurnResult:
        definition = self.definition
        assert definition.function is not None, "the host has checked it"
        try:
            argument = self.receive(definition.input, self._turn.payload, "the input")
        except PayloadError as error:
            argument = copy.deepcopy(definition.default_input)
            if argument is None or self._turn.payload.data not in (b"", b"null"):
                return TurnResult(error=turnresults.bad_argument(definition.name, error).to_proto())
        finish = pb.WorkflowFinish()
        try:
            value = await definition.function(handle, argument)
            result = TurnResult(reply=self.encode(definition.result, value))
            sentlosses.check_result(definition, value, self.warn)
        except KeyboardInterrupt, GeneratorExit:
            raise
        except BaseException as error:
            await self.check_usable("")
            finish, result = describe_failure(error)
        await self.request(pb.WorkflowRequest(finish=finish))
        return result

    def _begin_attempt(self, operation: _Operation, granted: pb.StepAttempt) -> None:
        assert operation.body is not None, "only steps have attempts"
        self._branches.begin_attempt(operation.request.name)
        identity = pb.StepUpdate(
            run=self.actor,
            token=self._turn.execution.token,
            execution=self._number,
            name=operation.request.name,
            attempt=granted.number,
            retry=operation.retry,
        )
        attempt = HostedAttempt(
            self._attempts,
            identity,
            granted,
            operation.body,
            self._turn,
            self.stream_calls,
            self._find_attempt_warnings,
        )
        self._own_attempts[attempt] = self.spawn(self._report_attempt(operation, attempt))

    def _find_attempt_warnings(self) -> list[pb.WorkflowNotice]:
        """Checks what a body has changed, and returns the warnings that its updates repeat."""
        if change := self._branches.receivers.describe_change():
            self.warn("ARGUMENTS_CHANGED", change)
        return self._repeated_warnings

    async def _report_attempt(self, operation: _Operation, attempt: HostedAttempt) -> None:
        name, task = operation.request.name, attempt.task
        await asyncio.wait([task], timeout=WATCH_AFTER_SECONDS)
        if not task.done():
            stop = self._start(_Operation(pb.WorkflowRequest(name=name, watch=pb.WorkflowEmpty())))
            either: list[asyncio.Future[Any]] = [task, stop]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            if not task.done():
                attempt.abort()
                await asyncio.wait([task], timeout=stop.result().stop_within_ms / 1000)
        if self._attempts.is_closed:
            # In the turn, an error from the host's shutdown would count as a failed attempt.
            return
        report = task.result() if task.done() else pb.StepReport()
        operation.request = pb.WorkflowRequest(name=name, report=report)
        self._send(operation.request, operation)
        if task.done():
            operation.reported = attempt
        else:
            del self._own_attempts[attempt]
            attempt.detach()

    async def _compensate(self, operation: _Operation, undo: pb.UndoOperation) -> None:
        if not self._number and not undo.idempotency_key:
            undo.idempotency_key = derive_key(self._turn.execution.token, undo.of)
        try:
            (request, body), context = self.compensations.prepare(undo)
            await self._start(_Operation(request, body, context=context))
        except Exception as error:
            self._crash(error)
        self._send(operation.request, operation)

    def _start(self, operation: _Operation) -> asyncio.Future[pb.WorkflowResponse]:
        if operation.request.HasField("step"):
            operation.request.step.sends_updates = self._number > 0
            operation.retry = operation.request.step.retry
            if self._number and operation.retry.attempts_max == 1:
                operation.request.step.nonce = secrets.token_hex(NONCE_BYTES)
        self._send(operation.request, operation)
        return self._track(operation.outcome)

    def _track(self, future: asyncio.Future[T]) -> asyncio.Future[T]:
        self._unfinished.add(future)
        future.add_done_callback(self._unfinished.discard, context=self._context)
        if self._ended.is_set():
            future.cancel()
        return future

    def _send(self, request: pb.WorkflowRequest, operation: _Operation | None = None) -> None:
        if self._is_blocked and request.WhichOneof("request") not in ("report", "watch", "idle"):
            return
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
        self._report_unstarted()
        self._pending.clear()
        self.compensations.clear()
        self._branches.close()
        bodies = [attempt.task for attempt in self._own_attempts]
        while self._own_attempts:
            attempt, reporter = self._own_attempts.popitem()
            reporter.cancel()
            attempt.detach()
        self.stream_calls.interrupt()
        if bodies and self._number:
            # The function's `with` blocks may hold resources that these bodies still use.
            asyncio.gather(*bodies, return_exceptions=True).add_done_callback(self._unwind)
        else:
            self._unwind()

    def _report_unstarted(self) -> None:
        token = self._turn.execution.token
        for operation in self._pending.values():
            if nonce := operation.request.step.nonce:
                name = operation.request.name
                update = pb.StepUpdate(run=self.actor, token=token, name=name, unstarted=nonce)
                outside().run(self._attempts.report_unstarted, update)

    def _unwind(self, _: object = None) -> None:
        self._unwinding.set()
        for future in self._unfinished:
            future.cancel()


def _complete(outcome: asyncio.Future[pb.WorkflowResponse], response: pb.WorkflowResponse) -> None:
    if not outcome.done():
        outcome.set_result(response)


def _is_normal_end(request: pb.WorkflowRequest) -> bool:
    is_end = request.WhichOneof("request") in ("finish", "restart")
    return is_end and request.finish.WhichOneof("outcome") is None


def _check_outside_step(name: str) -> None:
    if ATTEMPT.get() is not None:
        raise RuntimeError(f"operation {name!r} is inside a step, which a replay does not run")
