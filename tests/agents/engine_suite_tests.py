"""Pydantic AI's own conformance suite for durable engines. Every cell must be `supported`."""

import asyncio
import uuid
from typing import Any

import pytest
from pydantic_ai import Agent
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

from callboard import CallError, RetryPolicy, Workflow, workflow
from callboard.pydantic_ai import CallboardDurability, run_agent
from callboard.testing import TestNode
from support import TIMEOUT, finished_steps, replies

#: The operation after the agent's steps. A fork has another stream, so it must end that itself.
LAST_OPERATION = "end-stream"


class Engine:
    """Recovers a run by forking it, which replays a copy of its journal in a new execution."""

    name = "Callboard"

    def __init__(self, node: TestNode, streams: bool) -> None:
        self._node = node
        self._streams = streams
        self._names: dict[str, list[str]] = {}

    def durability(self) -> CallboardDurability[None]:
        return CallboardDurability(model_step={"retry": RetryPolicy(attempts=2, pause=0.001)})

    async def run(self, agent: Agent[None, str], prompt: str) -> EngineRun:
        can_stream = getattr(agent.model, "stream_function", None) is not None
        stream = replies if self._streams and can_stream else None

        @workflow(name="Suite")
        async def suite(wf: Workflow, _: None) -> str:
            reply = await run_agent(wf, agent, prompt, stream=stream)
            if stream is None:
                await wf.now(LAST_OPERATION)
            assert reply.result is not None
            return reply.result.output

        await self._node.deploy(suite, *([stream] if stream else []))
        return await self._start("start", None)

    async def recover(self, run: EngineRun, *, after: int | None = None) -> EngineRun:
        before = LAST_OPERATION if after is None else self._names[run.id][after]
        return await self._start("fork", {"from": run.id, "before": before})

    async def _start(self, action: str, argument: Any) -> EngineRun:
        client = self._node.client
        run_id = uuid.uuid4().hex
        await client.call("Suite", run_id, action, argument)
        try:
            output = await asyncio.wait_for(client.call("Suite", run_id, "result"), TIMEOUT)
        except CallError as error:
            output = error
        steps = await finished_steps(client, "Suite", run_id)
        self._names[run_id] = [name for name, has_failed in steps.items() if not has_failed]
        units = [name.partition("/")[2] for name in self._names[run_id]]
        failed = [name.partition("/")[2] for name, has_failed in steps.items() if has_failed]
        return EngineRun(run_id, output, units, failed=failed)


class TestWithoutStream(DurableEngineSuite):
    @pytest.fixture
    def engine(self, node: TestNode) -> Engine:
        return Engine(node, streams=False)


class TestWithStream(DurableEngineSuite):
    @pytest.fixture
    def engine(self, node: TestNode) -> Engine:
        return Engine(node, streams=True)
