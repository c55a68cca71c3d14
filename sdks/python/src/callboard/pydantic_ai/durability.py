"""The capability that makes each of an agent's operations a step of a workflow."""

from __future__ import annotations

import functools
from collections.abc import AsyncIterable, Callable, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Generic, Literal, TypeVar, cast

from pydantic_ai import durable_exec as engine
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.exceptions import UserError
from pydantic_ai.messages import AgentStreamEvent, TextPart
from pydantic_ai.models import Model
from pydantic_ai.tools import AgentDepsT, DeferredToolRequests, DeferredToolResults, RunContext

from ..workflows import StepOptions
from ..workflowstep import ATTEMPT
from .approvals import Approvals
from .calls import call_model, call_tool, response_of, write_tokens
from .steps import Json, Steps, segment

Params = TypeVar("Params")
Wire = TypeVar("Wire")
Result = TypeVar("Result")

#: The key of a tool's metadata that holds the `StepOptions` of its calls.
TOOL_OPTIONS_KEY = "callboard"

#: The state of the agent run that the current task belongs to.
RUN: ContextVar[tuple[Steps, Approvals] | None] = ContextVar("callboard_agent", default=None)


def idempotency_key() -> str:
    """Returns the key that is the same in every attempt of the running tool call."""
    if (attempt := ATTEMPT.get()) is None:
        raise RuntimeError("idempotency_key() is available only in a tool that run_agent runs")
    return attempt.idempotency_key


def _run() -> tuple[Steps, Approvals]:
    run = RUN.get()
    assert run is not None, "Pydantic AI has checked in_durable_context"
    return run


class CallboardDurability(engine.BaseDurabilityCapability[AgentDepsT]):
    """Makes each model call and tool call a step. Outside `run_agent`, it changes nothing.

    `model_step` and `tool_step` set the retry policy, timeout and limit of those steps. A tool
    overrides them with `metadata={"callboard": {...}}`. Pydantic AI defines the other options.
    """

    engine_spec = engine.DurabilityEngineSpec(
        engine_name="Callboard",
        durable_unit_noun="step",
        durable_container_noun="workflow",
        codec=engine.JSON_CODEC,
        serialization_failure=lambda error: UserError(f"the result is not JSON: {error}"),
        # A replay must not connect to an MCP server.
        toolset_lifecycles={
            "function": "enter-always",
            "mcp": "enter-outside-durable",
            "dynamic": "enter-never",
        },
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        tool_config_key=TOOL_OPTIONS_KEY,
    )

    def __init__(
        self,
        *,
        model_step: StepOptions | None = None,
        tool_step: StepOptions | None = None,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: EventStreamHandler[AgentDepsT] | None = None,
        name: str | None = None,
    ) -> None:
        handler = functools.partial(_handle_events, event_stream_handler)
        super().__init__(models=models, event_stream_handler=handler, name=name)
        self.model_step: StepOptions = model_step or {}
        self.tool_step: StepOptions = tool_step or {}
        self.has_event_handler = event_stream_handler is not None

    @property
    def in_durable_context(self) -> bool:
        # An agent that a tool runs is part of that tool's step.
        return RUN.get() is not None and ATTEMPT.get() is None

    @property
    def has_wrap_run_event_stream(self) -> bool:
        has_stream = self.in_durable_context and _run()[0].stream is not None
        return has_stream or self.has_event_handler

    def get_durable_operation_backend(self) -> engine.DurableOperationBackend[StepOptions]:
        return _Backend(self)

    async def durable_sleep(self, seconds: float) -> None:
        steps, _ = _run()
        await steps.wf.sleep(steps.unique(f"{segment(self.name)}/sleep"), seconds)

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[AgentDepsT], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        if not self.in_durable_context or not requests.approvals:
            return None
        _, approvals = _run()
        return await approvals.decide(f"{segment(self.name)}/{ctx.run_step}", requests.approvals)


async def _handle_events(
    handler: EventStreamHandler[Any] | None,
    ctx: RunContext[Any],
    events: AsyncIterable[AgentStreamEvent],
) -> None:
    written = write_tokens(events)
    if handler is not None:
        await handler(ctx, written)
    async for _ in written:
        pass


class _Backend(engine.DurableOperationBackend[StepOptions]):
    def __init__(self, durability: CallboardDurability[Any]) -> None:
        self._durability = durability

    def bind(
        self, operation: engine.DurableOperation[Params, Wire, Result]
    ) -> engine.BoundDurableOperation[Params, Wire, Result]:
        return _Operation(self._durability, operation)

    def config_for_tool(
        self,
        operation: engine.DurableOperation[Params, Wire, Result],
        *,
        tool: Any,
        tool_name: str,
    ) -> StepOptions | Literal[False]:
        metadata = (tool and tool.tool_def.metadata) or {}
        own = metadata.get(TOOL_OPTIONS_KEY, {})
        # With False, Pydantic AI runs the tool outside a step.
        return False if own is False else cast("StepOptions", self._durability.tool_step | own)

    def registrations(self) -> Sequence[Callable[..., object]]:
        return ()

    def execution_attempt(self) -> int:
        return 1 if (attempt := ATTEMPT.get()) is None else attempt.number


class _Operation(engine.BoundDurableOperation[Params, Wire, Result], Generic[Params, Wire, Result]):
    def __init__(
        self,
        durability: CallboardDurability[Any],
        operation: engine.DurableOperation[Params, Wire, Result],
    ) -> None:
        self._durability = durability
        self._operation = operation

    @property
    def operation(self) -> engine.DurableOperation[Params, Wire, Result]:
        return self._operation

    async def __call__(self, params: Params, *, config: Any = None) -> Result:
        durability = self._durability
        kind = self._operation.operation_id
        codec = self._operation.result_codec
        is_unused = (
            isinstance(kind, engine.EventStreamHandlerId) and not durability.has_event_handler
        )
        if is_unused or not durability.in_durable_context:
            return await self._operation.handler(params)
        steps, _ = _run()
        if config is None:
            is_model = self._operation.config_role == "model"
            config = durability.model_step if is_model else durability.tool_step
        body = functools.partial(self._attempt, steps, params)
        result = codec.load((await steps.run(self._name(params), body, config))["value"])
        if isinstance(kind, engine.ModelRequestId):
            parts = response_of(result).parts
            steps.text += "".join(part.content for part in parts if isinstance(part, TextPart))
        return result

    async def _attempt(self, steps: Steps, params: Any) -> Json:
        kind = self._operation.operation_id
        dump = self._operation.result_codec.dump

        async def call() -> Result:
            with engine.durable_unit_scope():
                return await self._operation.handler(params)

        async def call_and_dump() -> object:
            return dump(await call())

        if isinstance(kind, engine.ModelRequestId) and (out := steps.writer()):
            return await call_model(out, call, dump)
        if isinstance(kind, engine.ToolsetCallToolId) and (out := steps.writer()):
            identity = {"id": params.ctx.tool_call_id, "name": params.name}
            return await call_tool(out, call_and_dump, identity)
        return {"value": await call_and_dump()}

    def _name(self, params: Any) -> str:
        """Journals store these names, so they must never change. The round and the tool call's id
        keep parallel operations apart, in whichever order they start.
        """
        kind = self._operation.operation_id
        ctx = getattr(params, "run_context", None) or getattr(params, "ctx", None)
        if isinstance(kind, engine.ModelRequestId):
            label = "model"
        elif isinstance(kind, engine.ToolsetCallToolId):
            label = f"tool:{params.name}"
        else:
            label = engine.JournalOperationNamer("").operation_name(kind).removeprefix("__")
        if ctx is not None and ctx.tool_call_id:
            label += f":{ctx.tool_call_id}"
        round_number = 0 if ctx is None else ctx.run_step
        return f"{segment(self._durability.name)}/{round_number}/{segment(label)}"
