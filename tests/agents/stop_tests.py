"""Stops that outlive their stream, the stop signal, and the messages after a stop."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest
from pydantic_ai import Agent, Tool
from pydantic_ai.exceptions import ModelHTTPError
from pydantic_ai.messages import TextPart, ToolReturnPart

from callboard import RetryPolicy, Workflow
from callboard.pydantic_ai import CallboardDurability, approval, run_agent, stop
from callboard.testing import TestNode
from support import (
    TIMEOUT,
    Item,
    Run,
    Script,
    Start,
    durable,
    final,
    replies,
    requested,
    start_workflow,
    until,
)

pytestmark = pytest.mark.anyio


class Shop:
    def __init__(self) -> None:
        self.refunds = 0
        self.began = asyncio.Event()
        self.may_end = asyncio.Event()
        self.tools = (Tool(self.refund, requires_approval=True), Tool(self.look))

    async def refund(self) -> None:
        self.refunds += 1

    async def look(self) -> str:
        self.began.set()
        await self.may_end.wait()
        return "a vase"


async def expire(node: TestNode, run: Run) -> None:
    await node.advance(timedelta(days=2))
    page = await node.client.call("Reply", run.id, "read", {})
    assert page["status"] in ("absent", "expired")


async def test_a_stop_outlives_its_stream(node: TestNode, start: Start) -> None:
    shop = Shop()
    script = Script([("x", "refund", {})], ["Never"])
    run = await start(durable(script, *shop.tools))
    await requested(run.stream)
    await run.stream.stop()
    await expire(node, run)
    await run.ref.signal(approval, {"id": "x", "approved": True})
    assert ((await run.result())["stopped"], shop.refunds, script.calls) == (True, 0, [0])
    await node.settle()
    assert (await final(run.stream)).values == []


async def test_a_stop_outlives_its_stream_between_two_attempts(
    node: TestNode, start: Start
) -> None:
    async def fail() -> None:
        raise ModelHTTPError(503, "m")

    script = Script([fail])
    pause = timedelta(days=3)
    slow = CallboardDurability[None](model_step={"retry": RetryPolicy(2, pause, pause)})
    run = await start(Agent(script.model, name="a", capabilities=[slow]))
    await node.settle()
    await run.stream.stop()
    await expire(node, run)
    await node.advance(pause)
    assert ((await run.result())["stopped"], script.calls) == (True, [0])


async def test_a_long_wait_keeps_the_stream_and_is_no_stop(node: TestNode, start: Start) -> None:
    shop = Shop()
    run = await start(durable(Script(["One", ("x", "refund", {})], ["Two"]), *shop.tools))
    await requested(run.stream)
    for _ in range(5):
        await node.advance(timedelta(days=8))
    await run.ref.signal(approval, {"id": "x", "approved": True})
    assert ((await run.result())["stopped"], shop.refunds) == (False, 1)
    assert (await final(run.stream)).text == "One\n\nTwo"


async def test_the_stop_signal_ends_a_wait_and_cancels_earlier_approvals(start: Start) -> None:
    shop = Shop()
    script = Script([("x", "refund", {}), ("y", "refund", {})], ["Never"])
    run = await start(durable(script, *shop.tools))
    await requested(run.stream, 2)
    await run.ref.signal(approval, {"id": "x", "approved": True})
    await run.ref.signal(stop, None)
    assert ((await run.result())["stopped"], shop.refunds, script.calls) == (True, 0, [0])
    assert (await final(run.stream)).status == "stopped"


async def test_one_decision_of_two_reveals_a_stopped_stream(start: Start) -> None:
    run = await start(durable(Script([("x", "refund", {}), ("y", "refund", {})]), *Shop().tools))
    await requested(run.stream, 2)
    await run.stream.stop()
    await run.ref.signal(approval, {"id": "x", "approved": False})
    assert (await run.result())["stopped"]


@pytest.mark.parametrize("moment", ["tool", "approval", "model"])
async def test_the_next_turn_gets_the_completed_tools(node: TestNode, moment: str) -> None:
    shop = Shop()
    calls: list[Item] = [("x", "look", {})]
    if moment != "model":
        calls.append(("y", "later" if moment == "tool" else "refund", {}))
    script = Script(calls, ["Half", asyncio.Event().wait])
    agent = durable(script, *shop.tools, Tool(shop.refund, name="later", sequential=True))
    next_script = Script([], ["Again"], ["Again"])

    async def two_turns(wf: Workflow) -> list[Any]:
        first = await run_agent(wf, agent, "?", stream=replies)
        later = durable(next_script, *shop.tools)
        await run_agent(
            wf.scope("2"),
            later,
            "!",
            message_history=first.messages,
            stream=replies,
            key="2" + wf.id,
        )
        parts = [part for message in first.messages for part in message.parts]
        return [part.content for part in parts if isinstance(part, (TextPart, ToolReturnPart))]

    run = await start_workflow(node, two_turns)
    await asyncio.wait_for(shop.began.wait(), TIMEOUT)
    if moment == "tool":
        await run.stream.stop()
    shop.may_end.set()
    if moment == "approval":
        await requested(run.stream)
        await run.ref.signal(stop, None)
    if moment == "model":
        await until(run.stream, lambda content: content.text)
        await run.stream.stop()
    last = "Half" if moment == "model" else "The call did not run, because the reply was stopped."
    assert (await run.result(), shop.refunds) == (["a vase", last], 0)
    assert next_script.tool_results[0] == "a vase"
