"""A function that mistakes the result of `wf.signal` for the signal's value gets a warning."""

from typing import Any

import pytest

from callboard import Received, Signal, Workflow, workflow
from callboard.testing import TestNode
from real_node import binary


def _save(decision: Received[bool]) -> bool:
    return decision.value


async def tests_for_truth(wf: Workflow) -> object:
    if await wf.signal("approve", timeout=60):
        await wf.step("pay", lambda: 1)
    return None


async def compares(wf: Workflow) -> object:
    decision: Any = await wf.signal("approve")
    return [decision == "yes", decision.value]


async def reads_later(wf: Workflow) -> object:
    decision = await wf.signal("approve", timeout=60)
    await wf.step("notify", lambda: 1)
    return decision and decision.value


async def reads_in_a_step(wf: Workflow) -> object:
    decision = await wf.signal("approve")
    return await wf.step("save", lambda: _save(decision))


async def passes_it_on(wf: Workflow) -> object:
    return await wf.step("save", _save, await wf.signal("approve"))


@pytest.mark.parametrize(
    ("function", "value", "warns"),
    [
        *((tests_for_truth, False, True), (tests_for_truth, True, False), (compares, True, True)),
        *((it, False, False) for it in (reads_later, reads_in_a_step, passes_it_on)),
    ],
)
async def only_an_ignored_value_gets_a_warning(
    monkeypatch: pytest.MonkeyPatch, function: Any, value: bool, warns: bool
) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))
    approve = Signal("approve", bool)

    @workflow(signals=[approve])
    async def expense(wf: Workflow, _: None) -> None:
        await function(wf)

    async with TestNode(expense, always_replay=True) as node:
        run = expense.ref(node.client, "r")
        await run.start()
        await run.signal(approve, value)
        await run.result()
        warnings = (await run.status())["warnings"]
    assert [it["reason"] for it in warnings] == ["SIGNAL_VALUE_IGNORED"] * warns
