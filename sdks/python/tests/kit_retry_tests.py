"""Tests for retries, long-running actions and deletion in the test kit."""

from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from callboard import (
    ActorError,
    ActorId,
    CallError,
    Code,
    Context,
    JsonActor,
    RetryPolicy,
    action,
)
from callboard.testing import TestKit


@dataclass
class Bill:
    """The state of a payer."""

    paid: int = 0


class Payer(JsonActor[Bill], outcomes=timedelta(days=1)):
    """Pays through a service that is down at first."""

    #: The number of past and planned failures of each action.
    failures: dict[str, int] = {}
    tries: list[int] = []

    def _down(self, ctx: Context[Bill]) -> bool:
        self.tries.append(ctx.attempt)
        left = self.failures.get(ctx.action, 0)
        self.failures[ctx.action] = left - 1
        return left > 0

    @action
    async def crash(self, ctx: Context[Bill]) -> None:
        """Raises an unexpected exception."""
        ctx.state.paid += 1
        if self._down(ctx):
            raise ConnectionError("the service is down")

    @action(retry=RetryPolicy(attempts=3, pause=10, reasons=["BUSY"]))
    async def busy(self, ctx: Context[Bill]) -> None:
        """Fails with a reason that its retry policy lists."""
        ctx.state.paid += 1
        if self._down(ctx):
            raise ActorError(Code.UNAVAILABLE, "BUSY")

    @action
    async def later(self, ctx: Context[Bill]) -> None:
        """Fails with an error that requests a retry."""
        ctx.state.paid += 1
        if self._down(ctx):
            raise ActorError(Code.UNAVAILABLE, "CLOSED", try_again=timedelta(hours=1))

    @action
    async def refuse(self, ctx: Context[Bill]) -> None:
        """Refuses for ever."""
        self._down(ctx)
        raise ActorError(Code.FAILED_PRECONDITION, "NEVER")

    @action
    async def pay(self, ctx: Context[Bill]) -> str:
        """Pays immediately, and returns its trace context."""
        ctx.state.paid += 1
        return ctx.metadata.get("traceparent", "")

    @action
    async def close(self, ctx: Context[Bill]) -> int:
        """Goes for ever."""
        ctx.tags["closed"] = "yes"
        ctx.delete()
        return ctx.state.paid


class Boss(JsonActor[dict[str, Any]]):
    """Has others work."""

    @action
    async def tell(self, ctx: Context[dict[str, Any]], what: str) -> None:
        """Does not wait."""
        ctx.tell(ctx.ref("Payer", "p").call(what))

    @action
    async def tell_me(self, ctx: Context[dict[str, Any]]) -> None:
        """Has itself called."""
        ctx.tell(ctx.ref("Boss", ctx.self.key).call("ask_late"))

    @action
    async def ask_late(self, ctx: Context[dict[str, Any]]) -> None:
        """Calls an actor that is unavailable at first, without catching the error."""
        await ctx.ref("Late", "l").call("pay")

    @action
    async def ask(self, ctx: Context[dict[str, Any]]) -> Any:
        """Waits."""
        return await ctx.ref("Payer", "p").call("pay")


PAYER = ActorId("Payer", "p")


def _kit(**failures: int) -> TestKit[dict[str, Any], Any]:
    Payer.failures, Payer.tries = failures, []
    kit = TestKit(Boss, "b")
    kit.add(Payer)
    return kit


@pytest.mark.parametrize(
    ("what", "first"),
    [
        ("crash", timedelta(seconds=1)),
        ("busy", timedelta(seconds=10)),
        ("later", timedelta(hours=1)),
    ],
)
async def a_one_way_call_is_retried_after_its_backoff(what: str, first: timedelta) -> None:
    kit = _kit(**{what: 1})
    await kit.call("tell", what)
    await kit.deliver()
    assert [error.from_actor for _, error in kit.failed] == [True]
    await kit.clock.advance(first - timedelta(milliseconds=1))
    assert Payer.tries == [1]
    await kit.clock.advance(timedelta(milliseconds=1))
    assert (Payer.tries, kit.failed) == ([1, 2], [])
    assert kit.state_of(PAYER) == Bill(paid=1)


async def a_call_is_retried_if_its_nested_call_fails() -> None:
    kit = _kit()
    late = [CallError(Code.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED"), "paid"]
    kit.stub("Late", {"pay": lambda _: late.pop(0)})
    await kit.call("tell_me")
    await kit.deliver()
    assert [error.reason for _, error in kit.failed] == ["DEADLINE_EXCEEDED"]
    await kit.clock.advance(1)
    assert (late, kit.failed) == ([], [])


async def a_call_that_always_fails_is_listed_as_failed_after_its_attempts() -> None:
    kit = _kit(crash=99, busy=99)
    for what in ("crash", "busy", "refuse"):
        await kit.call("tell", what)
    await kit.clock.advance(timedelta(hours=1))
    assert Payer.tries == [*range(1, 11), 1, 2, 3, 1]
    assert [(one.action, error.reason) for one, error in kit.failed] == [
        ("crash", "ACTION_ERROR"),
        ("busy", "BUSY"),
        ("refuse", "NEVER"),
    ]


async def an_actor_that_deletes_itself_replies_and_restarts_with_a_new_state() -> None:
    _kit()
    kit = TestKit(Payer, "p")
    await kit.call("pay")
    assert await kit.call("close") == 1
    assert (kit.stored, kit.tags, kit.active) == (None, {}, False)
    await kit.call("pay")
    assert kit.state == Bill(paid=1)


async def the_trace_context_propagates_to_nested_calls() -> None:
    assert await _kit().call("ask", metadata={"traceparent": "00-1-2-01", "other": "x"}) == (
        "00-1-2-01"
    )


async def an_outcome_is_retained_for_the_configured_period() -> None:
    _kit()
    kit = TestKit(Payer, "p")
    for hours in (0, 23, 2):
        await kit.clock.advance(timedelta(hours=hours))
        await kit.call("pay", idempotency_key="k")
    assert kit.state == Bill(paid=2)


async def an_oversized_argument_is_rejected_with_its_size_and_the_limit() -> None:
    with pytest.raises(CallError) as refused:
        await _kit().call("tell", "x" * 2_000_000)
    assert refused.value.reason == "PAYLOAD_TOO_LARGE"
    assert refused.value.metadata == {"limit": "1048576", "size": "2000002"}
