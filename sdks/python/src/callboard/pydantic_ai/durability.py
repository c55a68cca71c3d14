"""The capability that makes each of an agent's operations a step of a workflow."""

import functools
from collections.abc import AsyncIterable, Awaitable, Callable, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Generic, Literal, TypeVar, cast

from pydantic_ai import ModelRequestNode
from pydantic_ai import durable_exec as engine
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.capabilities import AgentNode, WrapToolExecuteHandler
from pydantic_ai.exceptions import ToolFailed, UserError
from pydantic_ai.messages import AgentStreamEvent, RetryFeedbackPart
from pydantic_ai.models import Model
from pydantic_ai.output import OutputContext
from pydantic_ai.tools import AgentDepsT, DeferredToolRequests, DeferredToolResults, RunContext

from ..workflows import StepOptions
from ..workflowstep import ATTEMPT
from .approvals import Approvals
from .calls import call_model, call_tool, close_calls, response_of, write_tokens
from .outputs import call_output_function, restore_output
from .steps import STOPPED_TEXT, Json, Steps, Stopped, segment

Params = TypeVar("Params")
Wire = TypeVar("Wire")
Result = TypeVar("Result")

#: The key of a tool's metadata that holds the `StepOptions` of its calls.
TOOL_OPTIONS_KEY = "callboard"


@dataclass
class AgentRun:
    """The state of one call of `run_agent`."""

    steps: Steps
    approvals: Approvals
    output_type: Any
    #: The tools whose calls the current round has deferred for external execution.
    deferred_tools: list[str] = field(default_factory=list)


#: The agent run that the current task belongs to.
RUN: ContextVar[AgentRun | None] = ContextVar("callboard_agent", default=None)


def idempotency_key() -> str:
    """Returns the key that is the same in every attempt of the running tool call."""
    if (attempt := ATTEMPT.get()) is None:
        raise RuntimeError("idempotency_key() is available only in a tool that run_agent runs")
    return attempt.idempotency_key


def _run() -> AgentRun:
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
        has_stream = self.in_durable_context and _run().steps.stream is not None
        return has_stream or self.has_event_handler

    def get_durable_operation_backend(self) -> engine.DurableOperationBackend[StepOptions]:
        return _Backend(self)

    async def durable_sleep(self, seconds: float) -> None:
        steps = _run().steps
        await steps.wf.sleep(steps.unique(f"{segment(self.name)}/sleep"), seconds)

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[AgentDepsT], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        if not self.in_durable_context:
            return None
        run = _run()
        run.deferred_tools = [call.tool_name for call in requests.calls]
        if not requests.approvals:
            return None
        return await run.approvals.decide(self._prefix(ctx), requests.approvals)

    async def before_node_run(
        self, ctx: RunContext[AgentDepsT], *, node: AgentNode[AgentDepsT]
    ) -> AgentNode[AgentDepsT]:
        if self.in_durable_context and isinstance(node, ModelRequestNode):
            run = _run()
            run.deferred_tools = []
            parts = node.request.parts
            await close_calls(run.steps, f"{self._prefix(ctx)}/results", parts)
            if any(isinstance(part, RetryFeedbackPart) for part in parts):
                run.steps.transcript.reject_answer()
        return await super().before_node_run(ctx, node=node)

    async def wrap_tool_execute(
        self, ctx: RunContext[AgentDepsT], *, handler: WrapToolExecuteHandler, **call: Any
    ) -> Any:
        try:
            return await super().wrap_tool_execute(ctx, handler=handler, **call)
        except Stopped:
            # The round goes on, so that the messages get the results of its other tools.
            raise ToolFailed(STOPPED_TEXT) from None

    async def wrap_output_process(
        self,
        ctx: RunContext[AgentDepsT],
        *,
        output_context: OutputContext,
        output: Any,
        handler: Callable[[Any], Awaitable[Any]],
    ) -> Any:
        if not self.in_durable_context or not output_context.has_function:
            return await handler(output)
        run = _run()
        call = output_context.tool_call
        label = "output" if call is None else f"output:{call.tool_call_id}"
        name = run.steps.unique(f"{self._prefix(ctx)}/{segment(label)}")
        body = functools.partial(call_output_function, lambda: handler(output), run.output_type)
        stored = await run.steps.run_unless_stopped(name, body, self.tool_step)
        if stored.get("stopped"):
            raise Stopped
        return restore_output(stored, run.output_type)

    def _prefix(self, ctx: RunContext[AgentDepsT]) -> str:
        return f"{segment(self.name)}/{ctx.run_step}"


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
        steps = _run().steps
        is_model = self._operation.config_role == "model"
        if config is None:
            config = durability.model_step if is_model else durability.tool_step
        name = steps.unique(self._name(params))
        if isinstance(kind, engine.ModelRequestId):
            return await self._model_step(steps, name, params, config)
        if isinstance(kind, engine.ToolsetCallToolId):
            return await self._tool_step(steps, name, params, config)

        async def body() -> Json:
            return {"value": await self._call_and_dump(params)}

        return codec.load((await steps.run(name, body, config, is_model=is_model))["value"])

    async def _model_step(self, steps: Steps, name: str, params: Any, config: Any) -> Result:
        if steps.stopped:
            raise Stopped
        codec = self._operation.result_codec
        transcript = steps.transcript
        round_number = params.run_context.run_step
        separator = transcript.begin(round_number)

        async def body() -> Json:
            if steps.stream is None:
                return {"value": await self._call_and_dump(params)}
            for rejected in transcript.rejected_steps:
                await steps.stream.drop_values(rejected)
            call = functools.partial(self._call, params)
            return await call_model(steps.stream.writer(), call, codec.dump, transcript, separator)

        stored = await steps.run_unless_stopped(name, body, config, is_model=True)
        if stored.get("stopped"):
            transcript.aborted_text = stored.get("text", "")
            raise Stopped
        result = codec.load(stored["value"])
        transcript.add(name, round_number, separator, response_of(result))
        return result

    async def _tool_step(self, steps: Steps, name: str, params: Any, config: Any) -> Result:
        key = steps.transcript.id_of(params.ctx.tool_call_id)
        call = functools.partial(self._call_and_dump, params)

        async def body() -> Json:
            if steps.stream is None:
                return {"value": await call()}
            return await call_tool(steps.stream.writer(), call, {"id": key, "name": params.name})

        stored = await steps.run_unless_stopped(name, body, config)
        if stored.get("stopped"):
            raise Stopped
        if stored.get("closed"):
            steps.transcript.open_calls.pop(key, None)
        return self._operation.result_codec.load(stored["value"])

    async def _call(self, params: Params) -> Result:
        with engine.durable_unit_scope():
            return await self._operation.handler(params)

    async def _call_and_dump(self, params: Params) -> object:
        return self._operation.result_codec.dump(await self._call(params))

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
