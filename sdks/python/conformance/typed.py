"""The host program's typed actor, which covers common Python types, migration, retries and
heartbeats.
"""

import asyncio
import enum
import math
from dataclasses import dataclass, field, fields
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from callboard import ActorError, Code, Context, JsonActor, ReadContext, RetryPolicy, action


class Colour(enum.Enum):
    """An enum."""

    RED = "RED"
    BLUE = "BLUE"


@dataclass
class Usual:
    """Commonly used types."""

    whole: int
    real: float
    price: Decimal
    at: datetime
    day: date
    clock: time
    span: timedelta
    id: UUID
    bytes: bytes
    colour: Colour
    marks: set[str]
    names: dict[int, str]
    days: dict[date, int]
    some: int | None = None
    none: int | None = None


def usual_values() -> Usual:
    """Returns a sample value of each type."""
    return Usual(
        whole=2**53 + 1,
        real=0.1,
        price=Decimal("12345678901234567890.125"),
        at=datetime(2026, 12, 18, 9, 30, 0, 123_000, UTC),
        day=date(2026, 12, 18),
        clock=time(9, 30),
        span=timedelta(hours=1, minutes=30),
        id=UUID("0193a0c4-0000-7000-8000-000000000001"),
        bytes=b"\x00\xff\xfe\x3e",
        colour=Colour.RED,
        marks=set("abcde"),
        names={7: "seven"},
        days={date(2026, 12, 18): 3},
        some=7,
    )


@dataclass
class Home:
    """A part of the state."""

    city: str = ""


@dataclass
class Line:
    """An item in a collection of the state."""

    name: str


@dataclass
class State:
    """The actor's state in version 2."""

    count: int = 0
    home: Home = field(default_factory=Home)
    lines: list[Line] = field(default_factory=list)
    usual: Usual | None = None
    any: Any = None


@dataclass
class Edit:
    """The argument of edit."""

    add: int = 0
    city: str | None = None
    drop_line: bool = False
    any: Any = None


@dataclass
class Again:
    """The argument of again."""

    reason: str
    pause_ms: int = 0


class ConformanceTyped(JsonActor[State], outcomes=timedelta(hours=24), state_version=2):
    """An actor that `tests/conformance.md` specifies."""

    @staticmethod
    def migrate(state: dict[str, Any], from_version: int) -> dict[str, Any]:
        """Renames the count field of earlier versions."""
        state["count"] = state.pop("total" if from_version == 0 else "sum")
        state.setdefault("home", {"city": ""})
        state.setdefault("lines", [])
        return state

    @action()
    async def edit(self, ctx: Context[State], edit: Edit) -> Any:
        """Applies the changes that the argument specifies."""
        state = ctx.state
        state.count += edit.add
        if edit.city is not None:
            state.home.city = edit.city
        if edit.drop_line:
            del state.lines[0]
        if edit.any is not None:
            state.any = edit.any
        return {"count": state.count, "any": state.any}

    @action(read_only=True)
    async def look(self, ctx: ReadContext[State]) -> Any:
        """Returns a part of the state."""
        return {"count": ctx.state.count, "any": ctx.state.any}

    @action(read_only=True)
    async def meddle(self, ctx: ReadContext[State]) -> int:
        """Changes the state in a read-only action."""
        ctx.state.any.append(0)
        return len(ctx.state.any)

    @action(retry=RetryPolicy(attempts=5, pause=2, max_pause=30, reasons=["BUSY"]))
    async def again(self, ctx: Context[State], argument: Again) -> None:
        """Fails with an error that requests a retry."""
        ctx.state.count += 1000
        pause = timedelta(milliseconds=argument.pause_ms) if argument.pause_ms else True
        raise ActorError(Code.UNAVAILABLE, argument.reason, "try me again", try_again=pause)

    @action()
    async def usual(self, ctx: Context[State]) -> Usual:
        """Stores a value of each type in the state."""
        ctx.state.usual = usual_values()
        return usual_values()

    @action(read_only=True)
    async def differ(self, ctx: ReadContext[State], argument: Usual) -> Any:
        """Returns the names of the values that have changed."""
        return {"argument": different(argument), "state": different(ctx.state.usual)}

    @action()
    async def spoil(self, ctx: Context[State], argument: dict[str, str]) -> Any:
        """Stores a value that JSON cannot represent."""
        value = math.nan if argument["value"] == "nan" else datetime.now(UTC)
        spoilt: dict[str, Any] = {"list": [0, 1, {"price": value}]}
        if argument["where"] == "reply":
            return spoilt
        ctx.state.any = spoilt
        return None

    @action(turn_timeout=timedelta(minutes=5))
    async def beat(self, ctx: Context[State], argument: dict[str, int]) -> Any:
        """Runs for a while and sends heartbeats."""
        loop = asyncio.get_running_loop()
        end = loop.time() + argument["ms"] / 1000
        while loop.time() < end:
            ctx.heartbeat()
            await asyncio.sleep(0.05)
        return {}

    @action()
    async def leave(self, ctx: Context[State]) -> Any:
        """Deletes the actor."""
        ctx.state.count += 1
        ctx.delete()
        return {"count": ctx.state.count}


def different(found: Usual | None) -> list[str]:
    """Returns the names of the fields that differ."""
    wanted = usual_values()
    names = [one.name for one in fields(wanted)]
    return [name for name in names if getattr(found, name, name) != getattr(wanted, name)]
