"""The decorator `@workflow`, and the handle through which a workflow requests its operations."""

import asyncio
import contextlib
import copy
import functools
import inspect
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from typing import Any, NoReturn, TypeVar, TypeVarTuple, Unpack, overload

from . import captured, cleanups, errorclasses, receivers, sentlosses, skippedcleanups, stablesets
from .actor import default_codec
from .codec import Codec, JsonCodec, ReplyCodec, any_payload
from .declarations import CallHistory, Tool
from .definition import ActionDef, Rep, Req, RetryPolicy
from .errors import CallError
from .execution import Execution
from .ids import ActorId
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.type.v1.type_pb2 import Payload
from .racebranches import ENCLOSING, RaceBranch
from .ref import Call, CallOptions, JsonRef
from .sideeffects import fill_target
from .signatures import annotation, signature
from .stepresults import StepResult, restore
from .stepvalues import StepCodec, check_copy, fingerprint
from .streams import StreamType, stream_name
from .streamwriter import StreamWriter
from .times import millis, to_millis
from .workflowdef import Duration, Signal, WorkflowDef
from .workflowoptions import Limit, Received, StepOptions
from .workflowstep import ATTEMPT, STEP, Attempt, StepBody

__all__ = ["Limit", "Received", "StepOptions", "Workflow", "workflow"]

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")
UndoCall = Callable[[T | None], Call[Any] | None]
STATUS_BYTES_MAX = 16 * 1024


@dataclass(frozen=True, slots=True)
class Workflow:
    """The operations of a run. Each needs a name that is unique within the run."""

    _execution: Execution = field(repr=False)
    _prefix: str = ""
    _shielded: bool = False

    @property
    def id(self) -> str:
        """The run's id."""
        return self._execution.actor.key

    @property
    def attempt(self) -> Attempt:
        """The running attempt. Only the body of a step or of its compensation can read it."""
        if (attempt := ATTEMPT.get()) is None:
            raise RuntimeError("wf.attempt is available only inside the body of a step")
        return attempt

    def scope(self, name: str) -> Workflow:
        """Returns a handle that prefixes the names of its operations with `NAME/`."""
        return replace(self, _prefix=f"{self._prefix}{name}/")

    def shielded(self) -> Workflow:
        """Returns a handle whose operations also run after a cancellation."""
        return replace(self, _shielded=True)

    def ref(self, actor_type: str, key: str = "") -> JsonRef:
        """Returns an untyped reference, whose calls are passed to `call` or `tell`."""
        return JsonRef(self, actor_type, key)

    def actor_id(self, actor_type: str, key: str) -> ActorId:
        """Returns the id of an actor in the run's system."""
        return ActorId(actor_type, key, self._execution.actor.system)

    async def invoke(
        self, target: ActorId, action: ActionDef[Any, T], argument: object, options: CallOptions
    ) -> T:
        """Rejects a call that was awaited directly, because the journal needs a name for it."""
        raise TypeError(f"pass the call {action.name} of {target} to wf.call(name, call)")

    @overload
    async def step(
        self,
        name: str,
        body: Callable[[*Arguments], Awaitable[T]],
        *arguments: *Arguments,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> T: ...

    @overload
    async def step(
        self,
        name: str,
        body: Callable[[*Arguments], T],
        *arguments: *Arguments,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> T: ...

    async def step(
        self,
        name: str,
        body: Any,
        *arguments: *Arguments,
        undo: Any = None,
        **options: Unpack[StepOptions],
    ) -> Any:
        """Runs `body` with a copy of the arguments, and stores its result. Other arguments in a
        replay block the run. A plain function runs in a thread, and may return an awaitable.
        `undo` receives the result, or None if a failed step may have taken effect.
        """
        if unknown := options.keys() - StepOptions.__optional_keys__:
            raise TypeError(f"step {name!r} has the unknown option {unknown.pop()!r}")
        if not callable(body):
            raise TypeError(f"step {name!r} needs a function; write `lambda:` before the call")
        execution = self._execution
        kind = options.get("returns") or _result_type(body)
        result = StepResult(self._prefix + name, kind, execution)
        step = pb.StepOperation(
            retry=options.get("retry", RetryPolicy()).to_proto(),
            timeout_ms=millis(options.get("timeout", 0)),
            limit=limit.to_proto() if (limit := options.get("limit")) else None,
            captured=captured.describe(
                self._prefix + name, body, receivers.find_ownership, execution.own_objects
            ),
        )
        if arguments:
            step.arguments.CopyFrom(fingerprint(name, arguments))

        def compensate(order: pb.UndoOperation) -> tuple[pb.WorkflowRequest, StepBody]:
            value = order.value
            return _undo_step(
                order, lambda: undo(result.codec.decode(value) if value.content_type else None)
            )

        if undo is not None:
            execution.compensations.add(self._prefix + name, undo, compensate)
        execution.false_signals.on_step(body)
        given = copy.deepcopy(arguments)
        code = StepBody(
            body,
            result.encode,
            arguments=given,
            check_arguments=lambda it: check_copy(self._prefix + name, given, it, execution.warn),
            check_checkpoint=result.check_checkpoint,
        )
        response = await self._request(name, code, step=step, has_undo=undo is not None)
        value = result.decode(response.value)
        stablesets.check_step(self._prefix + name, arguments, value, execution.warn)
        return value

    async def sleep(self, name: str, duration: Duration) -> None:
        """Waits for a timedelta or a number of seconds."""
        await self._request(name, sleep=pb.SleepOperation(duration_ms=_wait_ms(duration)))

    async def sleep_until(self, name: str, time: datetime) -> None:
        """Waits until a time, which must have a time zone."""
        await self._request(name, sleep=pb.SleepOperation(until_ms=to_millis(time)))

    async def now(self, name: str) -> datetime:
        """Stores and returns the node's time."""
        response = await self._request(name, sleep=pb.SleepOperation())
        return datetime.fromtimestamp(response.ended_at_ms / 1000, UTC)

    @overload
    async def signal(self, signal: Signal[T]) -> Received[T]: ...
    @overload
    async def signal(self, signal: str) -> Received[Any]: ...
    @overload
    async def signal(self, signal: Signal[T], *, timeout: Duration) -> Received[T] | None: ...
    @overload
    async def signal(self, signal: str, *, timeout: Duration) -> Received[Any] | None: ...

    async def signal(self, signal: Signal[Any] | str, *, timeout: Duration | None = None) -> Any:
        """Waits for a signal, or returns None after the timeout. To wait again, use a scope."""
        declared = self._execution.definition.find_signal(signal)
        wait = pb.SignalOperation(signal=declared.name)
        if timeout is not None:
            wait.timeout_ms = _wait_ms(timeout)
        response = await self._request(declared.name, signal=wait)
        if response.HasField("timed_out"):
            return None
        subject = f"the signal {declared.name!r}"
        decode = functools.partial(self._execution.receive, declared.codec, subject=subject)
        value = restore(self._execution, "signal", declared.name, response.value, decode)
        received = Received(value, response.sender or None)
        if value is False:
            self._execution.false_signals.add(declared.name, received)
        return received

    def write_stream(self, stream_type: StreamType | str, key: str) -> StreamWriter:
        """Returns a writer to a resumable stream, inside the body of a step. A repeated step
        replaces the values of its earlier attempt.
        """
        if (step := STEP.get()) is None:
            raise RuntimeError("wf.write_stream is available only inside the body of a step")
        return step.write_stream(self.actor_id(stream_name(stream_type), key))

    async def end_stream(
        self, name: str, stream_type: StreamType | str, key: str, error: str | None = None
    ) -> None:
        """Ends a resumable stream. With `error`, the stream has failed."""
        stream = self.ref(stream_name(stream_type), key)
        await self.tell(name, stream.call("end", None if error is None else {"error": error}))

    async def call(self, name: str, call: Call[T], *, undo: UndoCall[T] | None = None) -> T:
        """Calls an actor and returns its reply. `undo` returns the compensating call, or None."""
        return await self._call(name, "call", call, undo)

    async def tell(self, name: str, call: Call[Any]) -> None:
        """Calls an actor without waiting for its reply."""
        await self._request(name, tell=self._encode_call(call))

    async def child(
        self,
        name: str,
        workflow: WorkflowDef[Req, T],
        value: Req | None = None,
        *,
        id: str = "",
        undo: UndoCall[T] | None = None,
    ) -> T:
        """Starts another run and returns its result. By default, the node chooses its id."""
        sentlosses.check_input(workflow, value, self._execution.warn)
        action = ActionDef("", "", workflow.input, workflow.result)
        start: Call[T] = Call(self, self.actor_id(workflow.name, id), action, value, {})
        return await self._call(name, "child", start, undo, is_foreign=workflow.function is None)

    async def race(
        self, name: str, /, **branches: Callable[[Workflow], Awaitable[T]]
    ) -> tuple[str, T]:
        """Returns the name and the result of the first branch that ends, and stops the others.
        Each branch must use the handle that it receives.
        """
        if not branches:
            raise ValueError(f"race {name!r} needs at least one branch")
        await self._execution.check_usable(name)
        warn = self._execution.warn
        rivals = {branch: RaceBranch(f"{self._prefix}{name}/{branch}", warn) for branch in branches}

        async def run(branch: str) -> T:
            handle = self.scope(name).scope(branch)
            return await rivals[branch].run(lambda: branches[branch](handle))

        async def report(branch: str) -> pb.WorkflowResponse:
            with contextlib.suppress(Exception):
                await tasks[branch]
            request = self._message(name, race_branch=branch)
            return await self._execution.request(request)

        tasks = {branch: self._execution.spawn(run(branch)) for branch in branches}
        reports = [self._execution.spawn(report(branch)) for branch in branches]
        try:
            done, _ = await asyncio.wait(reports, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            for task in tasks.values():
                task.cancel()
            raise
        winner = _checked(self._execution, done.pop().result()).winner
        for branch, rival in rivals.items():
            if branch != winner:
                rival.lose(self._execution.failed_cleanups)
        if winner not in tasks:
            raise RuntimeError(f"race {name!r} lacks its stored winner, the branch {winner!r}")
        return winner, await tasks[winner]

    async def limit(self, name: str, limit: Limit) -> None:
        """Waits for a permit, which the run holds until it releases it, ends or restarts."""
        await self._request(name, permit=limit.to_proto())

    def release(self, name: str) -> None:
        """Returns the permit of the `limit` with this name. It does not wait."""
        self._execution.notify("release", self._message(name, release=pb.WorkflowEmpty()))

    def set_status(self, value: object) -> None:
        """Sets the custom status to JSON or a message, or clears it with None. It does not wait."""
        payload = any_payload(value)
        if (size := len(payload.data)) > STATUS_BYTES_MAX:
            raise ValueError(f"the status has {size} bytes, the limit is {STATUS_BYTES_MAX}")
        self._execution.notify("set_status", pb.WorkflowRequest(custom_status=payload))

    async def patched(self, name: str) -> bool:
        """Returns False for a run that passed this point before the condition was added."""
        return (await self._request(name, patch=pb.WorkflowEmpty())).patched

    async def restart(self, value: object = None) -> NoReturn:
        """Starts the function again with a new input and an empty journal."""
        execution = self._execution
        payload = execution.encode(execution.definition.input, value)
        sentlosses.check_input(execution.definition, value, execution.warn)
        skippedcleanups.check_restart(Workflow, execution.warn)
        _checked(execution, await execution.request(pb.WorkflowRequest(restart=payload)))
        raise AssertionError("the node ends the execution instead of accepting a restart")

    async def _call(
        self, name: str, kind: str, call: Call[T], undo: UndoCall[T] | None, is_foreign: bool = True
    ) -> T:
        def compensate(order: pb.UndoOperation) -> tuple[pb.WorkflowRequest, StepBody | None]:
            assert undo is not None
            inverse = undo(codec.decode(order.value) if order.value.content_type else None)
            if inverse is None:
                return _undo_step(order, lambda: None)
            return pb.WorkflowRequest(name=order.name, call=self._encode_call(inverse)), None

        codec: Codec[T] = call.action.reply
        if undo is not None:
            self._execution.compensations.add(self._prefix + name, undo, compensate)
        fields = {kind: self._encode_call(call), "has_undo": undo is not None}
        response = await self._request(name, None, is_foreign, **fields)
        decode = functools.partial(self._execution.decode, codec, subject=f"the result of {name!r}")
        detector = StepCodec(codec.value_type) if isinstance(codec, JsonCodec) else None
        return restore(self._execution, kind, self._prefix + name, response.value, decode, detector)

    def _encode_call(self, call: Call[Any]) -> pb.CallOperation:
        if other := call.describe().options.keys() - {"metadata"}:
            raise TypeError(f"a workflow's call cannot have the option {other.pop()!r}")
        operation = pb.CallOperation(action=call.action.name, metadata=call.options.get("metadata"))
        operation.payload.CopyFrom(self._execution.encode(call.action.argument, call.argument))
        fill_target(operation.target, call.target)
        return operation

    def _message(self, name: str, **fields: Any) -> pb.WorkflowRequest:
        return pb.WorkflowRequest(name=self._prefix + name, shielded=self._shielded, **fields)

    async def _request(
        self, name: str, body: StepBody | None = None, is_foreign: bool = False, **fields: Any
    ) -> pb.WorkflowResponse:
        request = self._message(name, **fields)
        response = await self._execution.request(request, body)
        cleanups.check_stopped(request, response, self._execution.warn)
        return _checked(self._execution, response, is_foreign)


def _result_type(body: Any) -> Any:
    try:
        return annotation(body.func if isinstance(body, functools.partial) else body, "return")
    except NameError:  # a local class, or one that only the type checker imports
        return None


def _undo_step(
    order: pb.UndoOperation, undo: Callable[[], object]
) -> tuple[pb.WorkflowRequest, StepBody]:
    request = pb.WorkflowRequest(name=order.name, step=pb.StepOperation())
    return request, StepBody(undo, lambda _: Payload(), order.idempotency_key)


def _wait_ms(duration: Duration) -> int:
    """The time until a deadline is negative once the deadline has passed."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return millis(max(seconds, 0))


class _Stopped(CallError, asyncio.TimeoutError):
    """A stopped operation. In older journals, a timer of asyncio may have stopped it."""


def _checked(
    execution: Execution, response: pb.WorkflowResponse, is_foreign: bool = False
) -> pb.WorkflowResponse:
    error = response.error
    if error.reason == "OPERATION_STOPPED":
        # A TimeoutError is also an OSError, which a loser would take for a failure of its step.
        kind = CallError if any(branch.has_lost for branch in ENCLOSING.get()) else _Stopped
        raise kind(error.code, error.reason, error.message, metadata=error.metadata)
    if response.HasField("error"):
        raise errorclasses.restore(
            CallError.from_proto(error), response.error_class, execution.warn, is_foreign
        )
    return response


_Function = Callable[[Workflow, Req], Awaitable[Rep]]


@overload
def workflow(function: _Function[Req, Rep], /) -> WorkflowDef[Req, Rep]: ...
@overload
def workflow(
    *,
    name: str = "",
    signals: Sequence[Signal[Any]] = (),
    retention: timedelta | None = None,
    tool: Tool | None = None,
    call_history: CallHistory | None = None,
) -> Callable[[_Function[Req, Rep]], WorkflowDef[Req, Rep]]: ...


def workflow(function: Any = None, /, *, name: str = "", **options: Any) -> Any:
    """Makes `async def name(wf: Workflow, value: Input) -> Result` a workflow.

    With `signals`, a run rejects all other signals. `retention` is how long a finished run is kept.
    `tool` offers the workflow as a tool of the MCP endpoint.
    """
    if function is None:
        return functools.partial(workflow, name=name, **options)
    name = name or function.__name__
    parameters = list(signature(function).parameters)
    if len(parameters) != 2 or not inspect.iscoroutinefunction(inspect.unwrap(function)):
        raise TypeError(f"workflow {name} must be an async function of a Workflow and an input")
    argument = default_codec(annotation(function, parameters[1]))
    result = default_codec(annotation(function, "return"), ReplyCodec)
    return WorkflowDef(name, argument, result, function, **options)
