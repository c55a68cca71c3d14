"""Listing, retrying and dropping dead letters by a filter, on a real node."""

from datetime import UTC, datetime
from typing import Any

import pytest

from callboard import Context, DroppedLetters, JsonActor, RetriedLetters, RetryPolicy, action
from real_node import served, until

ONCE = RetryPolicy(attempts=1)
EPOCH = datetime.fromtimestamp(0, UTC)


class Sink(JsonActor[list[int]]):
    is_broken = True

    @action
    async def flood(self, ctx: Context[list[int]], count: int) -> None:
        for name in ("take", "spoil") * count:
            ctx.tell(ctx.ref("Sink", "target").call(name))

    @action(retry=ONCE)
    async def take(self, ctx: Context[list[int]]) -> None:
        assert not Sink.is_broken
        ctx.state.append(1)

    @action(retry=ONCE)
    async def spoil(self, ctx: Context[list[int]]) -> None:
        raise RuntimeError


async def all_matching_dead_letters_are_retried_or_dropped_in_batches(server: str) -> None:
    async with served(server, Sink) as client:
        letters = client.dead_letters

        async def count(**matching: Any) -> int:
            return len([one async for one in letters.list("Sink", **matching)])

        await client.call("Sink", "source", "flood", 110)
        await until(count, lambda found: found == 220)
        assert await count(action="take", target_type="Sink", died_since=EPOCH) == 110
        misspelt: Any = {"acton": "spoil"}
        with pytest.raises(TypeError, match="filter acton"):
            await letters.drop_all(**misspelt)
        others: list[Any] = [{"died_before": EPOCH}, {"reason": "OTHER"}, {"channel": "other"}]
        for matching in others:
            assert (await letters.drop_all("Sink", **matching)).dropped == 0
        assert await letters.drop_all("Sink", action="spoil") == DroppedLetters(110, ())
        Sink.is_broken = False
        assert await letters.retry_all("Sink") == RetriedLetters(110, ())
        await until(lambda: client.get_state("Sink", "target"), lambda it: it.state == [1] * 110)
        assert await count() == 0
