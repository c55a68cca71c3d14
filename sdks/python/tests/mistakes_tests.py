"""Tests that common mistakes either work as intended or fail early with advice."""

import enum
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date
from typing import Any, Optional
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, ConfigDict

from callboard import CallError, Client, Context, Host, JsonActor, When, action
from callboard.testing import TestKit
from fake_node import NOBODY


@dataclass
class Seat:
    """A minimal state."""

    row: int = 1


class Sitter(JsonActor[Seat]):
    """Does nothing."""

    @action
    async def sit(self, ctx: Context[Seat]) -> None:
        """Nothing."""


def _generator() -> object:
    class Sums(JsonActor[dict[str, int]]):
        @action
        def add(self, ctx: Context[dict[str, int]]) -> Any:
            yield 1

    return Sums


def _no_context() -> object:
    class Sums(JsonActor[dict[str, int]]):
        @action
        async def add(self) -> None: ...

    return Sums


def _by_name() -> object:
    class Sums(JsonActor[dict[str, int]]):
        @action
        async def add(self, ctx: Context[dict[str, int]], *, amount: int) -> None: ...

    return Sums


def _two_arguments() -> object:
    class Sums(JsonActor[dict[str, int]]):
        @action
        async def add(self, ctx: Context[dict[str, int]], one: int, two: int) -> None: ...

    return Sums


def _init_with_argument() -> object:
    class Show(JsonActor[dict[str, str]]):
        @action
        async def init(self, ctx: Context[dict[str, str]], title: str) -> None: ...

    return Show


def _needs_service() -> object:
    class Sums(JsonActor[dict[str, int]]):
        def __init__(self, service: object) -> None:
            self.service = service

    return Host(Sums)


def _migrate_alone() -> object:
    class Sums(JsonActor[dict[str, int]]):
        @staticmethod
        def migrate(state: Any, from_version: int) -> Any: ...

    return Host(Sums)


def _named_in_brackets() -> object:
    class Sums(JsonActor[dict[str, int]], type="Totals"):
        pass

    return Sums


@pytest.mark.parametrize(
    ("define", "advice"),
    [
        (_generator, "streaming action must use async def"),
        (_no_context, "def add"),
        (_by_name, "keyword-only parameter"),
        (_two_arguments, "make one, two the fields of one dataclass"),
        (_init_with_argument, "runs automatically .* rename the action"),
        (_needs_service, "provide"),
        (_migrate_alone, "state_version=1"),
        (_named_in_brackets, "type_name = "),
    ],
)
def an_invalid_actor_is_rejected_at_definition(define: Callable[[], object], advice: str) -> None:
    with pytest.raises(TypeError, match=advice):
        define()


class Mood(enum.Enum):
    """An enum that is not a str."""

    GOOD = "good"


class Moody(BaseModel):
    """A model that stores enum values instead of members, except in its defaults."""

    model_config = ConfigDict(use_enum_values=True)

    mood: Mood = Mood.GOOD
    days: int = 0


async def an_invalid_state_or_side_effect_is_reported_with_advice() -> None:
    class Diary(JsonActor[Moody]):
        @action
        async def turn_page(self, ctx: Context[Moody]) -> None:
            ctx.state.days += 1

        @action
        async def remind(self, ctx: Context[Moody], at: date) -> None:
            ctx.tell(ctx.ref("Diary", "d").call("turn_page"), at=at)  # type: ignore[arg-type]

    kit = TestKit(Diary)
    with pytest.raises(CallError, match=r"state.mood: .* validate_default=True"):
        await kit.call("turn_page")
    with pytest.raises(CallError, match="a time must be a datetime with a time zone, not"):
        await kit.call("remind", date(2030, 1, 1))


async def a_schedule_accepts_a_time_zone_name_or_object() -> None:
    zone = ZoneInfo("Europe/Berlin")
    named = When(cron="0 9 * * *", time_zone="Europe/Berlin")
    assert When(cron="0 9 * * *", time_zone=zone).spec() == named.spec()


@pytest.mark.parametrize(
    ("options", "error", "advice"),
    [
        ({"idempotency_key": UUID(int=7)}, TypeError, r"use str\(00000000-"),
        ({"idempotency_key": ""}, ValueError, "omit it to generate one"),
        (
            {"request_id": "order-17"},
            TypeError,
            "no option 'request_id' here; the options are idem",
        ),
    ],
)
async def an_invalid_call_option_is_rejected_with_advice(
    options: Any, error: type[Exception], advice: str
) -> None:
    async with Client(NOBODY) as client:
        for caller in (TestKit(Sitter).ref, client.ref("Sitter", "s")):
            with pytest.raises(error, match=advice):
                await caller.call("sit", **options)


async def a_delay_is_rejected_for_a_request_reply_call() -> None:
    options: Any = {"delay": 60}
    async with Client(NOBODY) as client:
        for attempt in (
            lambda: TestKit(Sitter).ref.call("sit", **options),
            lambda: TestKit(Sitter).call("sit", **options),
            lambda: client.call("Sitter", "s", "sit", **options),
            lambda: client.call_proto("Sitter", "s", "sit", **options),
            lambda: client.publish("news", **options),
        ):
            with pytest.raises(TypeError, match=r"no option 'delay' here; .* client\.send"):
                await attempt()


async def an_action_that_is_not_marked_is_named_by_the_error() -> None:
    class Sums(JsonActor[dict[str, int]]):
        async def add(self, ctx: Context[dict[str, int]]) -> None: ...

    with pytest.raises(CallError, match="add is not marked with @action"):
        await TestKit(Sums).call("add")


async def the_host_warns_that_an_action_named_setup_runs_automatically(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class Hall(JsonActor[dict[str, str]]):
        @action
        async def setup(self, ctx: Context[dict[str, str]], title: str = "") -> None: ...

    class House(JsonActor[dict[str, str]]):
        @action
        async def init(self, ctx: Context[dict[str, str]], title: str | None) -> None: ...

    async with Host(Hall, House, server=NOBODY):
        told = [
            one.getMessage() for one in caplog.records if "runs automatically" in one.getMessage()
        ]
    assert len(told) == 1
    assert "Hall: the action setup" in told[0]


async def an_action_may_be_called_migrate() -> None:
    class Birds(JsonActor[dict[str, int]]):
        @staticmethod
        @action
        async def migrate(ctx: Context[dict[str, int]], to: str) -> str:
            return to

    assert await TestKit(Birds).call("migrate", "south") == "south"


async def a_missing_argument_takes_the_default_of_the_method() -> None:
    class Sums(JsonActor[dict[str, int]]):
        @action
        async def add(self, ctx: Context[dict[str, int]], amount: int = 3) -> int:
            return amount

        @staticmethod
        @action
        async def double(ctx: Context[dict[str, int]], amount: int) -> int:
            return 2 * amount

    kit = TestKit(Sums)
    assert (await kit.call("add"), await kit.call("add", 5), await kit.call("double", 4)) == (
        3,
        5,
        8,
    )


async def an_optional_or_defaultdict_state_has_an_initial_value() -> None:
    class Booking(JsonActor[Optional[Seat]]):  # noqa: UP045
        @action
        async def sit(self, ctx: Context[Seat | None]) -> bool:
            was = ctx.state
            ctx.state = Seat()
            return was is None

    class Groups(JsonActor[defaultdict[str, list[int]]]):
        @action
        async def add(self, ctx: Context[defaultdict[str, list[int]]]) -> list[int]:
            ctx.state["a"].append(1)
            return ctx.state["a"]

    booking, groups = TestKit(Booking), TestKit(Groups)
    assert (await booking.call("sit"), await booking.call("sit")) == (True, False)
    assert (await groups.call("add"), await groups.call("add")) == ([1], [1, 1])


@pytest.mark.parametrize("error", [SystemExit(3), GeneratorExit(), pytest.fail.Exception("no")])
async def an_exception_in_an_action_fails_only_its_turn(error: BaseException) -> None:
    class Sums(JsonActor[dict[str, int]]):
        @action
        def add(self, ctx: Context[dict[str, int]]) -> None:
            raise error

        @action
        async def read(self, ctx: Context[dict[str, int]]) -> str:
            return "here"

    kit = TestKit(Sums)
    with pytest.raises(CallError, match=type(error).__name__):
        await kit.call("add")
    assert await kit.call("read") == "here"
