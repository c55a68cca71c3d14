"""A turn keeps the nanoseconds of the stored times that it does not change."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import datetime, time, timedelta
from typing import Any

import pytest
from pydantic import BaseModel

from callboard import Context, JsonActor, action
from callboard.testing import TestKit

NAIVE = "2026-12-18T09:30:00.000000917"


class Model(BaseModel):
    at: datetime
    took: timedelta


@dataclass(frozen=True)
class Event:
    name: str
    at: datetime


@dataclass
class Diary:
    turns: int = 0
    opens: time | None = None
    model: Model | None = None
    by_name: dict[str, list[time]] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)


STORED: dict[str, Any] = {
    "opens": "09:30:00.123456789",
    "model": {"at": f"{NAIVE}+05:30", "took": "PT25H1.000000001S"},
    "by_name": {"ann": ["10:00:00.000000001", "10:00:00", "11:00:00.000000002"]},
    "events": [{"name": "a", "at": NAIVE}, {"name": "b", "at": "2026-12-18T09:30:00.000000918"}],
}


async def after(change: Callable[[Diary], object]) -> Any:
    class Diaries(JsonActor[Diary]):
        state_version = 1

        @action
        async def count(self, ctx: Context[Diary]) -> None:
            ctx.state.turns += 1

        @action
        async def edit(self, ctx: Context[Diary]) -> None:
            change(ctx.state)

    kit = TestKit(Diaries, stored=STORED)
    await kit.call("count")
    await kit.call("edit")
    return kit.stored


async def an_untouched_time_keeps_its_digits() -> None:
    assert await after(lambda _: None) == {"turns": 1, **STORED}


async def a_changed_time_gets_none_of_the_old_digits() -> None:
    stored = await after(lambda diary: setattr(diary, "opens", time(9, 31)))
    assert stored["opens"] == "09:31:00"


async def a_list_of_times_keeps_the_digits_of_those_that_remain() -> None:
    stored = await after(lambda diary: diary.by_name["ann"].insert(0, diary.by_name["ann"].pop()))
    assert stored["by_name"]["ann"] == ["11:00:00.000000002", "10:00:00.000000001", "10:00:00"]


@pytest.mark.parametrize("copy", [lambda event: event, replace])
async def two_times_within_a_microsecond_follow_their_objects(copy: Any) -> None:
    stored = await after(lambda diary: setattr(diary, "events", [copy(diary.events[1])]))
    assert stored["events"] == STORED["events"][1:]


async def a_state_that_is_a_list_of_times_keeps_its_digits() -> None:
    class Times(JsonActor[list[datetime]]):
        @action
        async def add(self, ctx: Context[list[datetime]]) -> None:
            ctx.state.append(datetime(2027, 1, 1))

    kit = TestKit(Times, stored=[NAIVE])
    await kit.call("add")
    assert kit.stored == [NAIVE, "2027-01-01T00:00:00"]
