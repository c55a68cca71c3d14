"""Tests streaming actions and reply metadata in the test kit. The conformance suite tests them over
the network.
"""

from collections.abc import AsyncIterator

import pytest

from callboard import ActorError, CallError, Code, Context, JsonActor, action
from callboard.testing import TestKit

CLEANED: list[str] = []


class Ticker(JsonActor[list[int]]):
    """Streams numbers and records them in its state."""

    @action
    async def count(self, ctx: Context[list[int]], to: int) -> AsyncIterator[int]:
        """Counts, for ever if `to` is negative."""
        ctx.set_reply_metadata("first", "yes")
        try:
            while len(ctx.state) != to:
                ctx.state.append(len(ctx.state))
                yield len(ctx.state)
        finally:
            CLEANED.append(ctx.self.key)
        ctx.set_reply_metadata("last", "yes")

    @action
    async def refuse(self, ctx: Context[list[int]], etag: str) -> None:
        """Fails with metadata."""
        ctx.set_reply_metadata("etag", etag)
        raise ActorError(Code.ABORTED, "STALE")

    @action
    async def nested(self, ctx: Context[list[int]], reads: bool) -> None:
        """Sends a one-way call to a streaming action, or tries to read its stream."""
        call = ctx.ref("Ticker", ctx.self.key).stream("count", 2)
        if reads:
            await anext(aiter(call))
        ctx.tell(call)


async def a_stream_commits_at_its_end() -> None:
    kit = TestKit(Ticker)
    seen: list[dict[str, str]] = []
    call = kit.ref.stream("count", 3, idempotency_key="once", on_reply_metadata=seen.append)
    async with call as numbers:
        assert (await anext(numbers), kit.state, seen) == (1, [], [{"first": "yes"}])
        assert [n async for n in numbers] == [2, 3]
    assert (kit.state, seen[1:]) == ([0, 1, 2], [{"last": "yes"}])
    with pytest.raises(CallError, match="MESSAGES_NOT_KEPT"):
        await anext(aiter(kit.ref.stream("count", 3, idempotency_key="once")))


async def an_abandoned_endless_stream_cleans_up_and_commits_nothing() -> None:
    kit = TestKit(Ticker, "endless")
    async for n in kit.ref.stream("count", -1):
        if n == 5:
            break
    assert [repr(n) async for n in kit.ref.stream("count", 2).returning(float)] == ["1.0", "2.0"]
    assert CLEANED.count("endless") == 2


async def an_error_has_its_reply_metadata_unless_that_is_too_large() -> None:
    with pytest.raises(ActorError) as raised:
        await TestKit(Ticker).call("refuse", "7")
    assert raised.value.reply_metadata == {"etag": "7"}
    with pytest.raises(ActorError, match="reply metadata has 9004 bytes"):
        await TestKit(Ticker).call("refuse", "7" * 9000)


async def a_turn_can_tell_a_streaming_action_but_not_await_or_read_it() -> None:
    kit = TestKit(Ticker)
    with pytest.raises(CallError, match="count is a streaming action"):
        await kit.call("count", 1)
    with pytest.raises(TypeError, match="async for"):
        await kit.ref.stream("count", 1)
    with pytest.raises(ActorError, match="a turn cannot read a stream"):
        await kit.call("nested", True)
    await kit.call("nested", False)
    await kit.deliver()
    assert kit.state == [0, 1]
