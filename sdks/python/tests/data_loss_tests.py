"""Tests that data is never lost silently: it is preserved, rejected or logged."""

import asyncio
import enum
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, ConfigDict, SecretStr

from callboard import CallError, Context, JsonActor, ReadContext, action
from callboard.testing import TestKit


class Level(enum.IntEnum):
    """Equal to a number."""

    LOW = 1


@dataclass
class Part:
    """A dataclass inside of a model, which Pydantic writes."""

    anything: Any = None


class Loose(BaseModel):
    """A model with untyped fields."""

    model_config = ConfigDict(extra="allow")

    anything: Any = None
    several: dict[str, list[Any]] = {}
    bare: list = []  # type: ignore[type-arg]
    part: Part = Part()
    parts: list[Part] = []
    pair: tuple[int, int] = (0, 0)
    level: Level = Level.LOW


def _extra(state: Loose) -> None:
    state.note = (1, 2)  # type: ignore[attr-defined]


_LOOSE: list[tuple[str, Callable[[Loose], None]]] = [
    (r"state.anything: a tuple .* list\(", lambda state: setattr(state, "anything", (1, 2))),
    (r"state.anything: a Level .* \.value", lambda state: setattr(state, "anything", Level.LOW)),
    (r"state.several.x\[0\]: a tuple", lambda state: state.several.update(x=[(1,)])),
    (r"state.bare\[1\]: a Level", lambda state: state.bare.append(Level.LOW)),
    (r"state.part.anything: a tuple", lambda state: setattr(state.part, "anything", ())),
    (
        r"state.parts\[1\].anything.a: a Level",
        lambda state: state.parts.append(Part({"a": Level(1)})),
    ),
    (r"state.note: a tuple", _extra),
]


class LooseStore(JsonActor[Loose]):
    """Has a Pydantic state."""

    @action
    async def spoil(self, ctx: Context[Loose], how: int) -> None:
        """Stores a value that would be read back as another type."""
        _LOOSE[how][1](ctx.state)

    @action
    async def fill(self, ctx: Context[Loose]) -> None:
        """Stores values that survive a round trip."""
        ctx.state = Loose(anything={"a": [1, 2.5, None]}, bare=["x"], pair=(1, 2), parts=[Part(7)])


@pytest.mark.parametrize("how", range(len(_LOOSE)))
async def an_untyped_pydantic_field_is_rejected_unless_it_round_trips(how: int) -> None:
    kit = TestKit(LooseStore)
    await kit.call("fill")
    with pytest.raises(CallError, match=_LOOSE[how][0]):
        await kit.call("spoil", how)
    assert (kit.revision, kit.state.pair) == (1, (1, 2))


@dataclass(frozen=True)
class Tag:
    """A record that a set can hold."""

    name: str
    kinds: frozenset[str] = frozenset()


class Label(BaseModel, frozen=True):
    """A second hashable record."""

    name: str
    kinds: frozenset[str] = frozenset()
    token: SecretStr = SecretStr("")


class Tagged(BaseModel):
    """A model with sets of records."""

    tags: set[Tag] = set()
    labels: set[Label] = set()


async def a_pydantic_model_writes_sets_of_records_in_a_deterministic_order() -> None:
    class Notes(JsonActor[Tagged]):
        @action
        async def tag(self, ctx: Context[Tagged], name: str) -> None:
            kinds = frozenset("edcba")
            ctx.state.tags.add(Tag(name, kinds))
            ctx.state.labels.add(Label(name=name, kinds=kinds, token=SecretStr(f"secret {name}")))

    kit = TestKit(Notes)
    for name in "cab":
        await kit.call("tag", name)
    tags = [{"name": name, "kinds": list("abcde")} for name in "abc"]
    labels = [{**one, "token": f"secret {one['name']}"} for one in tags]
    assert kit.stored == {"tags": tags, "labels": labels}
    assert {one.token.get_secret_value() for one in kit.state.labels} == {
        "secret a",
        "secret b",
        "secret c",
    }


@dataclass
class Log:
    """A state for read-only actions."""

    lines: list[str] = field(default_factory=list)
    counts: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))


class Logs(JsonActor[Log]):
    """Has read-only actions, some of which change the state."""

    def __init__(self) -> None:
        self.later: asyncio.Task[None] | None = None

    @action
    async def add(self, ctx: Context[Log], line: str) -> None:
        """Changes the state."""
        ctx.state.lines.append(line)

    @action(read_only=True)
    async def look(self, ctx: ReadContext[Log]) -> list[Any]:
        """Makes only changes that do not count as writes."""
        ctx.state.lines.sort()
        return [ctx.state.counts["none"], *ctx.state.lines]

    @action(read_only=True)
    async def take(self, ctx: ReadContext[Log]) -> str:
        """Tries to change the state."""
        return ctx.state.lines.pop()


async def a_state_change_in_a_read_only_action_is_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    kit = TestKit(Logs, "l1")
    await kit.call("add", "b")
    await kit.call("add", "a")
    assert await kit.call("look") == [0, "a", "b"]
    assert "Logs/l1" not in caplog.text
    assert [await kit.call("take"), await kit.call("take")] == ["a", "a"]
    assert caplog.text.count("Logs/l1: action take is read-only, so its change of state.lines") == 1
    assert kit.state.lines == ["b", "a"]


async def a_task_that_outlives_its_turn_gets_a_copy_of_the_state_and_a_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    ended = asyncio.Event()
    tasks: list[asyncio.Task[list[str]]] = []

    class Hasty(JsonActor[Log]):
        @action
        async def begin(self, ctx: Context[Log]) -> None:
            async def later() -> list[str]:
                await ended.wait()
                ctx.state.lines.append("late")
                with pytest.raises(RuntimeError, match="have it call an action"):
                    ctx.state = Log()
                return ctx.state.lines

            ctx.state.lines.append("soon")
            tasks.append(asyncio.create_task(later()))

    kit = TestKit(Hasty, "h1")
    await kit.call("begin")
    ended.set()
    assert await tasks[0] == ["soon", "late"]
    assert kit.state.lines == ["soon"]
    assert "Hasty/h1: ctx.state was used after the turn of begin had ended" in caplog.text


@dataclass
class Renamed:
    """A state whose field was called `title` in version 1."""

    count: int = 0
    name: str = ""


class Book(JsonActor[Renamed], state_version=2):
    """Has no `migrate`."""

    @action
    async def touch(self, ctx: Context[Renamed]) -> int:
        """Changes the state."""
        ctx.state.count += 1
        return ctx.state.count


@pytest.mark.parametrize(("version", "said"), [(0, "no version"), (1, "version 1")])
async def a_renamed_field_is_not_silently_lost_without_a_migration(version: int, said: str) -> None:
    kit = TestKit(Book, stored={"count": 4, "title": "T"}, stored_version=version)
    with pytest.raises(CallError, match=rf"{said} and contains title, .* write migrate"):
        await kit.call("touch")
    assert (kit.stored, kit.stored_version) == ({"count": 4, "title": "T"}, version)
    assert await TestKit(Book, stored={"count": 4}, stored_version=version).call("touch") == 5


@dataclass
class Times:
    """A state with points in time and the most recent entries."""

    at: datetime | None = None
    either: datetime | str = ""
    last: deque[int] = field(default_factory=deque)


class Clock(JsonActor[Times]):
    """Stores local times."""

    @action
    async def note(self, ctx: Context[Times], fold: int) -> None:
        """Stores a time in the repeated hour at the end of daylight saving time."""
        at = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=fold)
        ctx.state.at = ctx.state.either = at

    @action
    async def bound(self, ctx: Context[Times]) -> None:
        """Stores a deque that would lose its maxlen."""
        ctx.state.last = deque([1], maxlen=3)


@pytest.mark.parametrize(("fold", "hour"), [(0, 0), (1, 1)])
async def an_ambiguous_daylight_saving_time_round_trips(fold: int, hour: int) -> None:
    kit = TestKit(Clock)
    await kit.call("note", fold)
    wanted = datetime(2026, 10, 25, hour, 30, tzinfo=UTC)
    assert (kit.state.at, kit.state.either) == (wanted, wanted)


async def a_deque_with_a_bound_is_refused_with_the_reason() -> None:
    with pytest.raises(CallError, match=r"state.last: .* without its maxlen"):
        await TestKit(Clock).call("bound")
