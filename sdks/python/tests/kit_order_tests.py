"""The order in which the test kit delivers tells and timers, and the attempt that actions see."""

from datetime import timedelta
from typing import Any

import pytest

from callboard import Context, JsonActor, RetryPolicy, action
from callboard.testing import TestKit
from real_node import served, until

Ctx = Context[list[str]]


class Loan(JsonActor[list[str]]):
    @action
    async def run(self, ctx: Ctx, steps: list[list[Any]]) -> None:
        """Each step is `[operation, name, seconds from now]`."""
        for operation, name, seconds in steps:
            target = ctx.ref("Loan", "other" if operation == "other" else ctx.self.key)
            at = ctx.now() + timedelta(seconds=seconds)
            if operation == "timer":
                ctx.set_timer(name, target.call("due", name), at=at)
            elif operation == "cancel":
                ctx.cancel_timer(name)
            elif operation == "delete":
                ctx.delete()
            else:
                ctx.tell(target.call("due", name), at=at)

    @action(retry=RetryPolicy(attempts=3, pause=0.2))
    async def due(self, ctx: Ctx, name: str) -> None:
        if name == "broken" or (name == "flaky" and ctx.attempt < 3):
            raise ConnectionError("the mail server is down")
        ctx.state.append(f"{name}@{ctx.attempt}")


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([["tell", "flaky", 0], ["tell", "b", 0], ["tell", "c", 0]], ["flaky@3", "b@1", "c@1"]),
        (
            [["timer", "flaky", 0], ["timer", "c", 0.4], ["tell", "b", 0.3]],
            ["flaky@3", "b@1", "c@1"],
        ),
        ([["tell", "broken", 0], ["timer", "b", 0]], ["b@1"]),
        ([["timer", "b", -5], ["timer", "c", -50], ["tell", "a", -1]], ["a@1", "b@1", "c@1"]),
    ],
)
async def the_kit_and_a_node_deliver_in_the_same_order(
    server: str, steps: list[list[Any]], expected: list[str], request: pytest.FixtureRequest
) -> None:
    key = request.node.callspec.id
    kit = TestKit(Loan, key)
    await kit.call("run", steps)
    await kit.clock.advance(10)
    async with served(server, Loan) as client:
        await client.call("Loan", key, "run", steps)
        stored = await until(
            lambda: client.get_state("Loan", key),
            lambda found: len(found.state or ()) == len(expected),
        )
    assert (kit.state, stored.state) == (expected, expected)


@pytest.mark.parametrize("operation", ["cancel", "timer", "delete"])
async def a_timer_that_is_removed_while_it_waits_for_a_retry_frees_its_queue(
    operation: str,
) -> None:
    kit = TestKit(Loan)
    await kit.call("run", [["timer", "broken", 0], ["tell", "b", 0.05]])
    await kit.clock.advance(0.1)
    assert kit.state == []
    await kit.call("run", [[operation, "broken", 3600]])
    await kit.deliver()
    assert kit.state == ["b@1"]


async def a_retry_does_not_block_calls_to_another_actor() -> None:
    kit = TestKit(Loan)
    await kit.call("run", [["other", "broken", 0], ["tell", "b", 0]])
    await kit.deliver()
    assert (kit.state, len(kit.failed)) == (["b@1"], 1)
