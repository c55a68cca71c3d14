"""Kills the host in the middle of each model call and tool call."""

import asyncio
import signal
import sys
from pathlib import Path

import pytest

from callboard import WorkflowDef, workflow
from callboard.testing import TestNode
from support import TIMEOUT, events, final, replies

pytestmark = pytest.mark.anyio

TEXT = "One two\n\n three four"


async def test_a_crash_repeats_only_the_call_in_flight(node: TestNode, tmp_path: Path) -> None:
    calls = tmp_path / "calls"
    calls.touch()
    program = Path(__file__).with_name("crash_host.py")
    command = [sys.executable, str(program), str(calls), node.server]

    # Registers the types, so that the run can start before its host.
    @workflow(name="Crashing")
    async def placeholder(_: object, __: None) -> str:
        raise AssertionError("it leaves before the run starts")

    await node.deploy(placeholder, replies)
    await node.deploy()
    run = WorkflowDef[None, str]("Crashing").ref(node.client, "crash")
    await run.start()
    reader = asyncio.create_task(replies.ref(node.client, "crash").result())
    hosts = []
    try:
        for _ in range(3):
            hosts.append(await asyncio.create_subprocess_exec(*command))
            assert await asyncio.wait_for(hosts[-1].wait(), TIMEOUT) == -signal.SIGKILL
        hosts.append(await asyncio.create_subprocess_exec(*command))
        assert await run.result(timeout=TIMEOUT) == TEXT
    finally:
        if hosts[-1].returncode is None:
            hosts[-1].kill()
            await hosts[-1].wait()
    pay = calls.read_text().splitlines()[2]
    assert calls.read_text().splitlines() == ["model 1", "model 1", pay, pay, "model 2", "model 2"]
    for content in [await reader, await final(replies.ref(node.client, "crash"))]:
        assert (content.text, content.status) == (TEXT, "ended")
        assert len(events(content, "tool_call")) == len(events(content, "tool_result")) == 1
