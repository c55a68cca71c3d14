"""The decorator `@workflow`, and the handle through which a workflow requests its operations."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypedDict, TypeVar, overload

from .actor import default_codec
from .codec import Codec, ExactCodec, ReplyCodec
from .declarations import CallHistory, Tool
from .decorators import annotation
from .definition import ActionDef, Rep, Req, RetryPolicy
from .errors import CallError
from .execution import Execution, decode
from .ids import ActorId
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.type.v1.type_pb2 import Payload
from .ref import Call, CallOptions, JsonRef
from .sideeffects import fill_target
from .streams import StreamType, stream_name
from .streamwriter import StreamWriter
from .times import millis, to_millis
from .workflowdef import Duration, Signal, WorkflowDef
from .workflowstep import ATTEMPT, STEP, Attempt, StepBody

if TYPE_CHECKING:
    from typing_extensions import Unpack

T = TypeVar("T")
UndoCall = Callable[[T | None], Call[Any]]


@dataclass(frozen=True, slots=True)
class Limit:
    """A concurrency, a rate per period (default 1 s), or both. Runs share it by its key."""

    key: str
    concurrency: int = 0
    rate: int = 0
    period: Duration = 0
    #: The workflow whose limit to share. Default: the run's own workflow.
    workflow: str = ""

    def to_proto(self) -> pb.FlowLimit:
        """Converts the limit to protobuf."""
        limit = pb.FlowLimit(key=self.key, concurrency=self.concurrency, rate=self.rate)
        limit.period_ms = millis(self.period)
        limit.workflow = self.workflow
        return limit


@dataclass(frozen=True)
class Received(Generic[T]):
    """A signal that has arrived. Unlike its value, it is never None or false."""

    value: T
    #: The principal that sent the signal, such as `jwt:ada`. None if authentication is off.
    sender: str | None = field(default=None, compare=False)


class StepOptions(TypedDict, total=False):
    """A step's retry policy, and the timeout (default 5 min) and the limit of each attempt."""

    retry: RetryPolicy
    timeout: Duration
    limit: Limit | None
    #: The type of the result. Default: the body's return annotation, or else plain JSON.
    returns: Any


@dataclass(frozen=True, slots=True)
class Workflow:
    """The operations of a run. Each needs a name that is unique within the run."""

    _execution: Execution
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
        body: Callable[[], Awaitable[T]],
        *,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> T: ...

    @overload
    async def step(
        self,
        name: str,
        body: Callable[[], T],
        *,
        undo: Callable[[T | None], object] | None = None,
        **options: Unpack[StepOptions],
    ) -> T: ...

    async def step(
        self, name: str, body: Any, *, undo: Any = None, **options: Unpack[StepOptions]
    ) -> Any:
        """Runs `body` and stores its result. A plain function runs in a thread, and may return an
        awaitable. `undo` receives the result, or None if a failed step may have taken effect.
        """
        if unknown := options.keys() - StepOptions.__optional_keys__:
            raise TypeError(f"step {name!r} has the unknown option {unknown.pop()!r}")
        if not callable(body):
            raise TypeError(f"step {name!r} needs a function; write `lambda:` before the call")
        execution = self._execution
        annotated = body.func if isinstance(body, functools.partial) else body
        kind = options.get("returns") or annotation(annotated, "return")
        codec = default_codec(kind, ExactCodec)
        step = pb.StepOperation(
            retry=options.get("retry", RetryPolicy()).to_proto(),
            timeout_ms=millis(options.get("timeout", 0)),
            limit=limit.to_proto() if (limit := options.get("limit")) else None,
        )

        def compensate(undo_name: str, result: Callable[[], Any]) -> Awaitable[object]:
            request = pb.WorkflowRequest(name=undo_name, step=pb.StepOperation())
            return execution.request(request, StepBody(lambda: undo(result()), lambda _: Payload()))

        def encode(value: object) -> Payload:
            if value is None:
                codec.missing()  # Raises if the step's type does not allow None.
            return execution.encode(codec, value)

        if undo is not None:
            execution.compensations[self._prefix + name] = (codec, compensate)
        code = StepBody(body, encode)
        response = await self._request(name, code, step=step, has_undo=undo is not None)
        return decode(codec, response.value)

    async def sleep(self, name: str, duration: Duration) -> None:
        """Waits for a timedelta or a number of seconds."""
        await self._request(name, sleep=pb.SleepOperation(duration_ms=_wait_ms(duration)))

    async def sleep_until(self, name: str, time: datetime) -> None:
        """Waits until a time, which must have a time zone."""
        await self._request(name, sleep=pb.SleepOperation(until_ms=to_millis(time)))

    async def now(self, name: str) -> datetime:
        """Stores and returns the node's time."""
        response = await self._request(name, sleep=pb.SleepOperation())
        return datetime.fromtimestamp(response.ended_at_ms / 1000, timezone.utc)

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
        return Received(decode(declared.codec, response.value), response.sender or None)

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
        """Calls an actor and returns its reply. `undo` returns the compensating call."""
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
        action = ActionDef("", "", workflow.input, workflow.result)
        start: Call[T] = Call(self, self.actor_id(workflow.name, id), action, value, {})
        return await self._call(name, "child", start, undo)

    async def race(
        self, name: str, /, **branches: Callable[[Workflow], Awaitable[T]]
    ) -> tuple[str, T]:
        """Returns the name and the result of the first branch that ends, and stops the others.
        Each branch must use the handle that it receives.
        """
        if not branches:
            raise ValueError(f"race {name!r} needs at least one branch")
        await self._execution.check_usable(name)

        async def run(branch: str) -> T:
            return await branches[branch](self.scope(name).scope(branch))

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
        winner = _checked(done.pop().result()).winner
        return winner, await tasks[winner]

    async def limit(self, name: str, limit: Limit) -> None:
        """Waits for a permit, which the run holds until it ends or restarts."""
        await self._request(name, permit=limit.to_proto())

    async def patched(self, name: str) -> bool:
        """Returns False for a run that passed this point before the condition was added."""
        return (await self._request(name, patch=pb.WorkflowEmpty())).patched

    async def restart(self, value: object = None) -> NoReturn:
        """Starts the function again with a new input and an empty journal."""
        payload = self._execution.encode(self._execution.definition.input, value)
        _checked(await self._execution.request(pb.WorkflowRequest(restart=payload)))
        raise AssertionError("the node ends the execution instead of accepting a restart")

    async def _call(self, name: str, kind: str, call: Call[T], undo: UndoCall[T] | None) -> T:
        def compensate(undo_name: str, result: Callable[[], Any]) -> Awaitable[object]:
            assert undo is not None
            request = pb.WorkflowRequest(name=undo_name, call=self._encode_call(undo(result())))
            return self._execution.request(request)

        codec: Codec[T] = call.action.reply
        if undo is not None:
            self._execution.compensations[self._prefix + name] = (codec, compensate)
        fields = {kind: self._encode_call(call), "has_undo": undo is not None}
        return decode(codec, (await self._request(name, None, **fields)).value)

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
        self, name: str, body: StepBody | None = None, **fields: Any
    ) -> pb.WorkflowResponse:
        return _checked(await self._execution.request(self._message(name, **fields), body))


def _wait_ms(duration: Duration) -> int:
    """The time until a deadline is negative once the deadline has passed."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return millis(max(seconds, 0))


class _Stopped(CallError, asyncio.TimeoutError):
    """A timer that expires together with an outcome goes unnoticed, and stops its operation."""


def _checked(response: pb.WorkflowResponse) -> pb.WorkflowResponse:
    error = response.error
    if error.reason == "OPERATION_STOPPED":
        raise _Stopped(error.code, error.reason, error.message, metadata=error.metadata)
    if response.HasField("error"):
        raise CallError.from_proto(error)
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
    parameters = list(inspect.signature(function).parameters)
    if len(parameters) != 2 or not inspect.iscoroutinefunction(inspect.unwrap(function)):
        raise TypeError(f"workflow {name} must be an async function of a Workflow and an input")
    argument = default_codec(annotation(function, parameters[1]))
    result = default_codec(annotation(function, "return"), ReplyCodec)
    return WorkflowDef(name, argument, result, function, **options)
