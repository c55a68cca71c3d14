"""Runs all async tests on one event loop, which gRPC needs, and against one node."""

import os
from collections.abc import AsyncIterator
from dataclasses import asdict
from typing import Any

import pytest
from pydantic_ai import Agent

from callboard import Workflow, workflow
from callboard.pydantic_ai import approval, run_agent, stop
from callboard.testing import TestNode
from support import PROMPT, Run, Start, replies

# Without it, the suite for engines skips a case whose optional dependency is missing.
os.environ["PYDANTIC_AI_REQUIRE_CONFORMANCE_EXTRAS"] = "1"


@pytest.fixture(scope="session")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="session")
async def node() -> AsyncIterator[TestNode]:
    async with TestNode() as started:
        yield started


@pytest.fixture
def start(node: TestNode) -> Start:
    """Returns a function that deploys an agent, and starts a run of it."""

    async def deploy_and_start(agent: Agent[None, Any], **options: Any) -> Run:
        @workflow(name="Answer", signals=[approval, stop])
        async def answer(wf: Workflow, _: None) -> dict[str, Any]:
            reply = await run_agent(wf, agent, PROMPT, stream=replies, **options)
            decisions = [asdict(one) for one in reply.approvals]
            return {"text": reply.text, "stopped": reply.stopped, "approvals": decisions}

        await node.deploy(answer, replies)
        run = Run(node, answer)
        await run.ref.start()
        return run

    return deploy_and_start
