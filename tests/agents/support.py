"""A scripted model, and functions that read a run's journal and its stream."""

import asyncio
import json
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing
from typing import Any

from pydantic_ai import Agent
from pydantic_ai.messages import ModelMessage, ModelResponse, ToolReturnPart
from pydantic_ai.models.function import AgentInfo, DeltaToolCall, DeltaToolCalls, FunctionModel

from callboard import Client, StreamContent, StreamRef, StreamType, Workflow, WorkflowDef, workflow
from callboard.pydantic_ai import CallboardDurability
from callboard.testing import TestNode

TIMEOUT = 60
PROMPT = "a confidential question"

replies = StreamType("Reply")

#: A token, a tool call as `(id, name, arguments)`, or code that runs in the middle of the reply.
Item = str | tuple[str, str, dict[str, Any]] | Callable[[], Awaitable[object]]


class Script:
    """A model that streams one list of items in each round."""

    def __init__(self, *rounds: Sequence[Item]) -> None:
        self._rounds = rounds
        #: The round of each call so far, from 0.
        self.calls: list[int] = []
        #: The results of tools in the latest request.
        self.tool_results: list[Any] = []
        self.model = FunctionModel(stream_function=self._stream)

    async def _stream(
        self, messages: list[ModelMessage], _: AgentInfo
    ) -> AsyncIterator[str | DeltaToolCalls]:
        number = sum(isinstance(message, ModelResponse) for message in messages)
        self.calls.append(number)
        parts = [part for message in messages for part in message.parts]
        self.tool_results = [part.content for part in parts if isinstance(part, ToolReturnPart)]
        for index, item in enumerate(self._rounds[number]):
            if isinstance(item, str):
                yield item
            elif isinstance(item, tuple):
                yield {index: DeltaToolCall(item[1], json.dumps(item[2]), tool_call_id=item[0])}
            else:
                await item()


class Run:
    """A run of an agent's workflow, and its stream."""

    def __init__(self, node: TestNode, definition: WorkflowDef[None, Any]) -> None:
        self._node = node
        self._definition = definition
        self.id = uuid.uuid4().hex
        self.ref = definition.ref(node.client, self.id)
        self.stream = replies.ref(node.client, self.id)

    async def result(self) -> Any:
        return await self.ref.result(timeout=TIMEOUT)

    async def replace_host(self) -> None:
        """Makes the run continue with a replay."""
        await self._node.deploy(self._definition, replies)


Start = Callable[..., Awaitable[Run]]


def durable(script: Script, *tools: Any, **options: Any) -> Agent[None, Any]:
    capabilities = [*options.pop("capabilities", []), CallboardDurability[None]()]
    return Agent(script.model, name="a", tools=tools, capabilities=capabilities, **options)


async def start_workflow(node: TestNode, body: Callable[[Workflow], Awaitable[Any]]) -> Run:
    """Deploys a workflow that accepts all signals, and starts a run of it."""

    @workflow(name="Custom")
    async def custom(wf: Workflow, _: None) -> Any:
        return await body(wf)

    await node.deploy(custom, replies)
    run = Run(node, custom)
    await run.ref.start()
    return run


async def journal(client: Client, workflow: str, run_id: str) -> list[dict[str, Any]]:
    page = await client.read_log(workflow, run_id, limit=1000)
    return [entry.value for entry in page.entries]


async def finished_steps(client: Client, workflow: str, run_id: str) -> dict[str, bool]:
    """Returns whether each step has failed, by its name, in the order of the journal."""
    return {
        entry["name"]: "error" in entry
        for entry in await journal(client, workflow, run_id)
        if entry["event"] == "ended" and entry.get("kind") == "step"
    }


def events(content: StreamContent, kind: str) -> list[dict[str, Any]]:
    return [one for one in content.values if isinstance(one, dict) and one["type"] == kind]


async def until(stream: StreamRef, is_reached: Callable[[StreamContent], object]) -> StreamContent:
    async with asyncio.timeout(TIMEOUT), aclosing(stream.watch()) as contents:
        async for content in contents:
            if is_reached(content):
                return content
    raise AssertionError(f"the stream has ended with {content}")


async def requested(stream: StreamRef, count: int = 1) -> list[str]:
    """Waits for a number of approval requests, and returns their ids."""
    content = await until(stream, lambda it: len(events(it, "approval_request")) == count)
    return [request["id"] for request in events(content, "approval_request")]


async def final(stream: StreamRef) -> StreamContent:
    return await asyncio.wait_for(stream.result(), TIMEOUT)
