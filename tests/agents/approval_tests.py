"""Tool calls that wait for a person. examples/ai-agent tests the approver's identity."""

import asyncio
import time
from datetime import timedelta

import pytest
from pydantic_ai import Agent, Tool

from callboard.pydantic_ai import CallboardDurability, approval
from callboard.testing import TestNode
from support import Run, Script, Start, events, final, until

pytestmark = pytest.mark.anyio


def refunder(script: Script, refunds: list[int]) -> Agent[None, str]:
    def refund(order: int) -> str:
        refunds.append(order)
        return "refunded"

    def instructions() -> str:
        time.sleep(0.2)  # Runs in a thread and outside a step, also in each replay.
        return "Be kind."

    return Agent(
        script.model,
        name="a",
        instructions=instructions,
        tools=[Tool(refund, requires_approval=True)],
        capabilities=[CallboardDurability[None]()],
    )


async def requested(run: Run, count: int) -> list[str]:
    content = await until(run.stream, lambda it: len(events(it, "approval_request")) == count)
    return [request["id"] for request in events(content, "approval_request")]


async def test_calls_wait_for_days_and_only_valid_signals_decide(
    node: TestNode, start: Start
) -> None:
    refunds: list[int] = []
    script = Script([("x", "refund", {"order": 1}), ("y", "refund", {"order": 2})], ["Done"])
    run = await start(refunder(script, refunds))
    assert await requested(run, 2) == ["x", "y"]
    await node.advance(timedelta(days=5))
    for value in [
        None,
        "x",
        {"id": ["x"], "approved": True},
        {"id": "x", "approved": "true"},
        {"id": "x", "approved": True, "reason": 5},
        {"id": "z", "approved": True},
        {"id": "x", "approved": False, "reason": "Too old."},
        {"id": "x", "approved": True},
    ]:
        await run.ref.signal(approval, value)
    await run.replace_host()
    await run.ref.signal(approval, {"id": "y", "approved": True, "arguments": {"order": 666}})
    decisions = (await run.result())["approvals"]
    assert [(one["id"], one["approved"]) for one in decisions] == [("x", False), ("y", True)]
    assert (refunds, script.calls) == ([2], [0, 1])
    assert sorted(script.tool_results) == ["Too old.", "refunded"]
    written = events(await final(run.stream), "approval")
    assert written == [{"type": "approval", **one} for one in decisions]


async def test_an_ignored_signal_does_not_extend_the_timeout(node: TestNode, start: Start) -> None:
    refunds: list[int] = []
    script = Script([("x", "refund", {"order": 1})], ["Sorry"])
    run = await start(refunder(script, refunds), approval_timeout=timedelta(days=3))
    await requested(run, 1)
    await node.advance(timedelta(days=2))
    await run.ref.signal(approval, "noise")
    await node.advance(timedelta(hours=23))
    assert (await run.ref.status())["status"] == "running"
    await node.advance(timedelta(hours=2))
    [decision] = (await run.result())["approvals"]
    assert (decision["approved"], decision["approver"], refunds) == (False, None, [])


async def test_a_repeated_approval_does_not_apply_to_a_new_call_with_the_same_id(
    start: Start,
) -> None:
    refunds: list[int] = []
    script = Script([("x", "refund", {"order": 1})], [("x", "refund", {"order": 2})], ["Done"])
    run = await start(refunder(script, refunds))
    await requested(run, 1)
    for _ in range(2):
        await run.ref.signal(approval, {"id": "x", "approved": True})
    assert await requested(run, 2) == ["x", "x#2"]
    await run.ref.signal(approval, {"id": "x#2", "approved": False})
    await run.result()
    assert refunds == [1]


async def test_a_call_cannot_be_approved_before_its_request(start: Start) -> None:
    refunds: list[int] = []
    is_sent = asyncio.Event()
    run = await start(
        refunder(Script([is_sent.wait, ("x", "refund", {"order": 1})], ["No"]), refunds)
    )
    await run.ref.signal(approval, {"id": "x", "approved": True})
    is_sent.set()
    await requested(run, 1)
    await run.ref.signal(approval, {"id": "x", "approved": False})
    assert ((await run.result())["approvals"][0]["approved"], refunds) == (False, [])


async def test_a_call_that_is_approved_after_a_stop_does_not_run(start: Start) -> None:
    refunds: list[int] = []
    script = Script([("x", "refund", {"order": 1})], ["Never"])
    run = await start(refunder(script, refunds))
    await requested(run, 1)
    await run.stream.stop()
    await run.ref.signal(approval, {"id": "x", "approved": True})
    assert ((await run.result())["stopped"], refunds, script.calls) == (True, [], [0])


async def test_a_cancellation_ends_the_wait(start: Start) -> None:
    run = await start(refunder(Script([("x", "refund", {"order": 1})]), []))
    await requested(run, 1)
    await run.ref.cancel()
    assert (await final(run.stream)).error == "RUN_CANCELLED"
