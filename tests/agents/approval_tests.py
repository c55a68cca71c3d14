"""Tool calls that wait for a person. examples/ai-agent tests the approver's identity."""

import asyncio
import time
from datetime import timedelta

import pytest
from pydantic_ai import Agent, Tool

from callboard import CallError, Signal, Workflow, workflow
from callboard.pydantic_ai import CallboardDurability, approval, run_agent
from callboard.testing import TestNode
from support import Run, Script, Start, events, final, replies, requested, start_workflow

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


async def test_calls_wait_for_days_and_only_valid_signals_decide(
    node: TestNode, start: Start
) -> None:
    refunds: list[int] = []
    script = Script([("x", "refund", {"order": 1}), ("y", "refund", {"order": 2})], ["Done"])
    run = await start(refunder(script, refunds))
    assert await requested(run.stream, 2) == ["x", "y"]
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
    await requested(run.stream, 1)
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
    await requested(run.stream, 1)
    for _ in range(2):
        await run.ref.signal(approval, {"id": "x", "approved": True})
    assert await requested(run.stream, 2) == ["x", "x#2"]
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
    await requested(run.stream, 1)
    await run.ref.signal(approval, {"id": "x", "approved": False})
    assert ((await run.result())["approvals"][0]["approved"], refunds) == (False, [])


async def test_a_call_that_is_approved_after_a_stop_does_not_run(start: Start) -> None:
    refunds: list[int] = []
    script = Script([("x", "refund", {"order": 1})], ["Never"])
    run = await start(refunder(script, refunds))
    await requested(run.stream, 1)
    await run.stream.stop()
    await run.ref.signal(approval, {"id": "x", "approved": True})
    assert ((await run.result())["stopped"], refunds, script.calls) == (True, [], [0])


async def test_a_cancellation_ends_the_wait(start: Start) -> None:
    run = await start(refunder(Script([("x", "refund", {"order": 1})]), []))
    await requested(run.stream, 1)
    await run.ref.cancel()
    assert (await final(run.stream)).error == "RUN_CANCELLED"


async def start_pair(node: TestNode, refunds: list[int], second: Signal[object]) -> Run:
    """Starts two agents whose calls have the same id. The signal `go` starts the second one."""

    async def ask(wf: Workflow, order: int, signal: Signal[object]) -> None:
        if order == 2:
            await wf.signal("go")
        agent = refunder(Script([("x", "refund", {"order": order})], ["Done"]), refunds)
        key = wf.id + "b" * (order - 1)
        await run_agent(
            wf.scope(str(order)),
            agent,
            "?",
            stream=replies,
            key=key,
            approval_signal=signal,
            stop_signal=Signal(f"stop-{order}"),
        )

    async def both(wf: Workflow) -> None:
        await asyncio.gather(ask(wf, 1, approval), ask(wf, 2, second))

    run = await start_workflow(node, both)
    await requested(run.stream)
    await run.ref.signal(Signal("go"), None)
    return run


async def test_parallel_agents_cannot_wait_for_the_same_signal(node: TestNode) -> None:
    run = await start_pair(node, [], approval)
    with pytest.raises(CallError, match=r"AGENT_FAILED: two agents .* its own approval_signal"):
        await run.result()


async def test_parallel_agents_get_the_decisions_of_their_own_signals(node: TestNode) -> None:
    refunds: list[int] = []
    second = Signal[object]("approval-2")
    run = await start_pair(node, refunds, second)
    other = replies.ref(node.client, run.id + "b")
    await requested(other)
    await run.replace_host()
    await run.ref.signal(second, {"id": "x", "approved": True})
    await final(other)
    await run.ref.signal(approval, {"id": "x", "approved": False})
    await run.result()
    assert refunds == [2]


async def test_a_removed_tool_blocks_a_run_until_a_patch_keeps_the_old_agent(
    node: TestNode,
) -> None:
    refunds: list[int] = []
    script = Script([("o", "old", {})], [("x", "refund", {"order": 1})], ["Done"])
    before, after = refunder(script, refunds), refunder(script, refunds)

    @before.tool_plain
    def old() -> None:
        pass

    @workflow(name="Custom", signals=[approval])
    async def changed(wf: Workflow, _: None) -> None:
        await run_agent(wf, after, "?", stream=replies)

    @workflow(name="Custom", signals=[approval])
    async def patched(wf: Workflow, _: None) -> None:
        agent = after if await wf.patched("no-old-tool") else before
        await run_agent(wf, agent, "?", stream=replies)

    async def original(wf: Workflow) -> None:
        await run_agent(wf, before, "?", stream=replies)

    run = await start_workflow(node, original)
    await requested(run.stream)
    await node.deploy(changed, replies)
    await run.ref.signal(approval, {"id": "x", "approved": True})
    with pytest.raises(CallError, match="RUN_BLOCKED"):
        await run.result()
    await node.deploy(patched, replies)
    await node.client.call("Custom", run.id, "retry")
    assert ((await final(run.stream)).status, refunds) == ("ended", [1])
