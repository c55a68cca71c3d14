"""The test kit enforces the limits and timeouts of a node."""

import asyncio
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from callboard import CallError, Context, JsonActor, RetryPolicy, Settings, action
from callboard.testing import TestKit

Ctx = Context[dict[str, Any]]
_MANY = {str(number): "" for number in range(65)}


def _kit(
    body: Callable[[Ctx], Any],
    key: str = "k",
    turn_timeout: timedelta | None = None,
    retry: RetryPolicy | None = None,
) -> TestKit[Any, Any]:
    """A kit for an actor whose action `go` changes the state and then runs `body`."""

    class Subject(JsonActor[dict[str, Any]]):
        @action(turn_timeout=turn_timeout, retry=retry)
        async def go(self, ctx: Ctx, argument: str = "") -> None:
            ctx.state["ran"] = True
            result = body(ctx)
            if asyncio.iscoroutine(result):
                await result

        @action
        async def later(self, ctx: Ctx) -> None:
            ctx.tell(ctx.ref("Subject", key).call("go"))

    kit = TestKit(Subject, key)
    kit.stub("Other", {"hit": None})
    return kit


async def _reason(kit: TestKit[Any, Any], **options: Any) -> str:
    with pytest.raises(CallError) as refused:
        await kit.call("go", **options)
    assert kit.stored is None and not kit.effects
    return refused.value.reason


@pytest.mark.parametrize(
    ("key", "options", "reason"),
    [
        ("k", {"argument": "x" * 2**20}, "PAYLOAD_TOO_LARGE"),
        ("k", {"metadata": _MANY}, "METADATA_TOO_LARGE"),
        ("k", {"metadata": {"a": "x" * 8192}}, "METADATA_TOO_LARGE"),
        ("k", {"idempotency_key": "é" * 65}, "INVALID_ARGUMENT"),
        ("é" * 257, {}, "INVALID_ACTOR_KEY"),
    ],
    ids=range(5),
)
async def a_call_over_a_limit_is_refused(key: str, options: Any, reason: str) -> None:
    assert await _reason(_kit(lambda ctx: None, key), **options) == reason


async def a_call_at_the_limits_runs() -> None:
    kit = _kit(lambda ctx: ctx.tags.update(a="x" * 4091), "k" * 512)
    await kit.call("go", "x" * (2**20 - 2), metadata={"a": "x" * 8191}, idempotency_key="i" * 128)
    assert kit.state == {"ran": True}


async def _many_calls(ctx: Ctx) -> None:
    await asyncio.gather(*(ctx.ref("Other", "o").call("hit") for _ in range(1025)))


async def _deeper(ctx: Ctx) -> None:
    if len(ctx.self.key) < 18:
        await ctx.ref("Subject", ctx.self.key + "k").call("go")


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (lambda ctx: ctx.tags.update(a="x" * 4092), "STATE_TOO_LARGE"),
        (lambda ctx: [ctx.set_reply_metadata(name, "") for name in _MANY], "METADATA_TOO_LARGE"),
        (lambda ctx: ctx.tell(ctx.ref("Other", "k" * 513).call("hit")), "INVALID_HOST_ANSWER"),
        (lambda ctx: ctx.tell(ctx.ref("Other", "o").call("$delete")), "INVALID_HOST_ANSWER"),
        (lambda ctx: ctx.tell(ctx.ref("Other", "o").call("a"), delay=4e9), "INVALID_HOST_ANSWER"),
        (lambda ctx: ctx.broadcast("c" * 129, 1), "INVALID_HOST_ANSWER"),
        (lambda ctx: ctx.broadcast("news", 1, metadata=_MANY), "INVALID_HOST_ANSWER"),
        (_many_calls, "INVALID_ARGUMENT"),
        (_deeper, "CALL_CYCLE"),
    ],
)
async def a_turn_over_a_limit_is_discarded(body: Any, reason: str) -> None:
    assert await _reason(_kit(body)) == reason


async def a_one_way_call_whose_state_is_too_large_is_not_retried() -> None:
    attempts = []

    def grow(ctx: Ctx) -> None:
        attempts.append(ctx.attempt)
        ctx.state["text"] = "x" * 2**21

    kit = _kit(grow)
    await kit.call("later")
    await kit.clock.advance(3600)
    assert (attempts, [error.reason for _, error in kit.failed]) == ([1], ["STATE_TOO_LARGE"])


@pytest.mark.parametrize("wait", [lambda: asyncio.Event().wait(), lambda: time.sleep(0.03)])
async def a_turn_over_its_timeout_runs_three_times(wait: Any) -> None:
    attempts = []

    def hang(ctx: Ctx) -> Any:
        attempts.append(ctx.attempt)
        return wait()

    kit = _kit(hang, turn_timeout=timedelta(milliseconds=20))
    for _ in range(2):  # the second call gets the stored outcome
        assert await _reason(kit, idempotency_key="once") == "TURN_CRASHED_HOST"
    assert attempts == [1, 2, 3]


async def a_caller_that_times_out_first_may_retry() -> None:
    release = asyncio.Event()
    kit = _kit(lambda ctx: release.wait())
    assert await _reason(kit, idempotency_key="k", timeout=0.02) == "DEADLINE_EXCEEDED"
    release.set()
    await kit.call("go", idempotency_key="k")
    assert kit.state == {"ran": True}


def a_type_that_a_node_would_refuse_is_refused() -> None:
    class Wide(JsonActor[dict[str, int]]):
        settings = Settings(mailbox_limit=100_001)

    with pytest.raises(ValueError, match="mailbox_limit is 100001"):
        TestKit(Wide)
    with pytest.raises(ValueError, match="attempts of go is 1001"):
        _kit(lambda ctx: None, retry=RetryPolicy(attempts=1001))
