"""Definitions of workflows and signals, and the reference through which callers use a run."""

import asyncio
import inspect
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Generic, NotRequired, TypedDict, TypeVar, Unpack

from google.protobuf import json_format

from . import jsonvalue
from .actor import default_codec
from .codec import Codec, JsonCodec, ProtoCodec, any_value, fill_payload
from .declarations import CallHistory, Tool
from .definition import ActionDef, Rep, Req
from .errors import CallError
from .jsonschemas import JsonSchemas
from .protocol.callboard.type.v1.type_pb2 import (
    ActorTypeDefinition,
    Payload,
    SignalWithStart,
    WorkflowDefinition,
)
from .ref import ActorRef, Call, Caller, CallOptions
from .signatures import signature
from .times import millis

if TYPE_CHECKING:
    from .queries import Value

T = TypeVar("T")
#: A timedelta, or a number of seconds.
Duration = timedelta | float
#: The timeout of each request in a wait for a result.
POLL_SECONDS = 30.0
_ANY: Codec[Any] = JsonCodec()
_FINISHED = ("completed", "failed", "cancelled", "terminated")


class Signal(Generic[Req]):
    """Declares a signal and the type of its value: `approved = Signal("approved", Approval)`."""

    def __init__(self, name: str, value_type: type[Req] | None = None) -> None:
        self.name = name
        self.codec: Codec[Req] = default_codec(value_type)


@dataclass(frozen=True)
class WorkflowDef(Generic[Req, Rep]):
    """A workflow, as `@workflow` creates it. A caller's definition needs no function."""

    name: str
    input: Codec[Req] = _ANY
    result: Codec[Rep] = _ANY
    function: Callable[[Any, Req], Awaitable[Rep]] | None = None
    signals: Sequence[Signal[Any]] = ()
    retention: timedelta | None = None
    #: The proto service, its file and its comments, as in `ActorDef`.
    service: str = ""
    file: Any = None
    comments: Mapping[str, str] = field(default_factory=dict, compare=False, repr=False)
    #: Offers the workflow as a tool of the MCP endpoint.
    tool: Tool | None = None
    call_history: CallHistory | None = None

    def define(self, function: Callable[[Any, Req], Awaitable[Rep]]) -> WorkflowDef[Req, Rep]:
        """Returns the workflow with this function of a `Workflow`. Use it as a decorator."""
        return replace(self, function=function)

    @property
    def default_input(self) -> Any:
        """The default of the function's second parameter, or None."""
        parameters = signature(self.function).parameters if self.function else {}
        defaults = [one.default for one in list(parameters.values())[1:2]]
        return next((one for one in defaults if one is not inspect.Parameter.empty), None)

    def ref(self, caller: Caller, run_id: str) -> RunRef[Req, Rep]:
        """Returns a reference to a run. `caller` is a client, a turn's context or a `Workflow`."""
        return RunRef(caller, self, run_id)

    def find_signal(self, signal: Signal[Any] | str) -> Signal[Any]:
        """Returns the declaration of a signal. An undeclared signal has plain JSON values."""
        if isinstance(signal, Signal):
            return signal
        return next((one for one in self.signals if one.name == signal), None) or Signal(signal)

    def to_proto(self) -> ActorTypeDefinition:
        """Converts the definition to protobuf."""
        schemas = JsonSchemas()
        has_default = self.default_input is not None
        workflow = WorkflowDefinition(
            input_type=self.input.type_url,
            output_type=self.result.type_url,
            input_json_schema=schemas.of(self.input, "argument", is_optional=has_default),
            output_json_schema=schemas.of(self.result, "reply"),
            retention_ms=millis(self.retention or 0),
            tool=self.tool.described_by(self.function).to_proto() if self.tool else None,
        )
        for signal in self.signals:
            declared = workflow.signals.add(name=signal.name, input_type=signal.codec.type_url)
            declared.input_json_schema = schemas.of(signal.codec, "argument")
        return ActorTypeDefinition(
            name=self.name,
            service=self.service,
            comments=self.comments,
            workflow=workflow,
            call_history=self.call_history.to_proto() if self.call_history else None,
        )

    def files(self) -> list[Any]:
        """Returns the files that declare the service and its messages."""
        files = [self.input.file, self.result.file, *(one.codec.file for one in self.signals)]
        return [file for file in (*files, self.file) if file is not None]


class RunStarted(TypedDict):
    """The reply to a start. `created` is false if the run already existed."""

    id: str
    status: str
    created: bool


class RunStatus(TypedDict):
    """A run's status and the operations that it waits for. Times are Unix milliseconds."""

    id: str
    status: str
    startedAt: int
    finishedAt: NotRequired[int | None]
    waiting: list[dict[str, Any]]
    reason: NotRequired[str | None]
    #: The value of `wf.set_status`, as JSON.
    customStatus: NotRequired[Any]
    #: Code that a replay may not repeat. Each entry has a `reason` and a `message`.
    warnings: NotRequired[list[dict[str, str]]]
    #: The number of signals of each name that the function has not received.
    unreadSignals: NotRequired[dict[str, int]]
    #: True while a step keeps failing.
    failing: NotRequired[bool]


@dataclass(frozen=True)
class RunUpdate(Generic[T]):
    """The status and the custom status of a watched run."""

    status: str
    custom_status: T | None


class _StatusCodec(JsonCodec[Any]):
    """Decodes a custom status, which may be unset."""

    def __init__(self, kind: Any) -> None:
        super().__init__()
        self._kind = kind

    def decode(self, payload: Payload) -> Any:
        return default_codec(self._kind).decode(payload) if self._kind else any_value(payload)

    def from_json(self, value: Any) -> Any:
        if value is None:
            return None
        if isinstance(default_codec(self._kind), ProtoCodec):
            return json_format.ParseDict(value, self._kind(), ignore_unknown_fields=True)
        return jsonvalue.reader(self._kind)(value)


class RunRef(ActorRef, Generic[Req, Rep]):
    """A reference to one run. Await its calls, or pass them to `ctx.tell` or `wf.tell`."""

    def __init__(self, caller: Caller, definition: WorkflowDef[Req, Rep], run_id: str) -> None:
        super().__init__(caller, definition.name, run_id)
        self._definition = definition

    def start(self, value: Req | None = None, **options: Unpack[CallOptions]) -> Call[RunStarted]:
        """Starts the run, unless it exists. Another input fails with `RUN_CONFLICT`."""
        return self._call("start", self._definition.input, value, options)

    async def run(self, value: Req | None = None, *, timeout: Duration | None = None) -> Rep:
        """Starts the run, and waits like `result`."""
        return await self._wait("run", value, timeout)

    async def result(self, *, timeout: Duration | None = None) -> Rep:
        """Waits for the run's result, by default without a time limit. Raises the run's error."""
        return await self._wait("result", None, timeout)

    def status(self, **options: Unpack[CallOptions]) -> Call[RunStatus]:
        """Reads the run's status."""
        return self._call("status", _ANY, None, options)

    def signal(
        self, signal: Signal[T] | str, value: T | None = None, **options: Unpack[CallOptions]
    ) -> Call[None]:
        """Sends a signal, which the run keeps until it waits for it."""
        declared = self._definition.find_signal(signal)
        return self._call(f"signal.{declared.name}", declared.codec, value, options)

    def signal_with_start(
        self,
        signal: Signal[T] | str,
        value: T | None = None,
        *,
        input: Req | None = None,
        **options: Unpack[CallOptions],
    ) -> Call[RunStarted]:
        """Starts the run with `input` unless it exists, and sends it a signal, in one call."""
        declared = self._definition.find_signal(signal)
        argument = SignalWithStart(signal=declared.name)
        if value is not None:
            fill_payload(argument.value, declared.codec, value)
        if input is not None:
            fill_payload(argument.input, self._definition.input, input)
        return self._call("signalWithStart", ProtoCodec(SignalWithStart), argument, options)

    def custom_status(
        self, kind: type[Value] | None = None, **options: Unpack[CallOptions]
    ) -> Call[Value | None]:
        """Reads the value of `wf.set_status` as `kind`. Returns None if there is none."""
        action = ActionDef("customStatus", "customStatus", _ANY, _StatusCodec(kind))
        return Call(self._caller, self._id, action, None, options)

    async def watch(self, kind: type[Value] | None = None) -> AsyncGenerator[RunUpdate[Value]]:
        """Yields the status and the custom status, and again after changes, until the run has
        finished. It can skip values that change quickly.
        """
        if (watch := getattr(self._caller, "watch", None)) is None:
            raise TypeError("only a Client can watch a run; use custom_status() here")
        codec = _StatusCodec(kind)
        async with aclosing(watch(self._id.type, "runStatus", {"id": self._id.key})) as pages:
            async for page in pages:
                for row in page.rows:
                    yield RunUpdate(row["status"], codec.from_json(row.get("customStatus")))
                    if row["status"] in _FINISHED:
                        return

    def cancel(self, reason: str = "", **options: Unpack[CallOptions]) -> Call[None]:
        """Cancels the run, which then compensates its operations."""
        return self._call("cancel", _ANY, {"reason": reason} if reason else None, options)

    def _call(self, name: str, codec: Codec[Any], value: object, options: CallOptions) -> Call[Any]:
        return Call(self._caller, self._id, ActionDef(name, name, codec, _ANY), value, options)

    async def _wait(self, name: str, value: Req | None, limit: Duration | None) -> Rep:
        definition = self._definition
        action = ActionDef(name, name, definition.input, definition.result, ordered=False)
        now = asyncio.get_running_loop().time
        deadline = math.inf if limit is None else now() + millis(limit) / 1000
        while True:
            seconds = max(0.001, min(POLL_SECONDS, deadline - now()))
            try:
                return await self._caller.invoke(self._id, action, value, {"timeout": seconds})
            except CallError as error:
                is_outcome = error.from_actor or "operation" in error.metadata
                if error.reason != "DEADLINE_EXCEEDED" or is_outcome or now() >= deadline:
                    raise
