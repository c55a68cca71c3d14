"""The Python type of the table of values. See ../README.md."""

import enum
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from callboard import Context, JsonActor, action

# The fields of Sample hide the names of these types.
Bytes = bytes
Integers = list[int]


class Colour(enum.Enum):
    RED = "RED"
    BLUE = "BLUE"


@dataclass
class Sample:
    at: datetime | None = None
    span: timedelta | None = None
    whole: int | None = None
    real: float | None = None
    price: Decimal | None = None
    bytes: Bytes | None = None
    text: str | None = None
    colour: Colour | None = None
    list: Integers | None = None
    map: dict[str, int] | None = None
    ranking: dict[str, int] | None = None


@dataclass
class State:
    sample: Sample = field(default_factory=Sample)


@dataclass
class Pass:
    to: str
    sample: Sample


class ValuesPython(JsonActor[State]):
    @action()
    async def keep(self, ctx: Context[State], sample: Sample) -> Sample:
        ctx.state.sample = sample
        return sample

    @action("pass")
    async def pass_on(self, ctx: Context[State], argument: Pass) -> Sample:
        ctx.state.sample = argument.sample
        target = ctx.ref(argument.to, ctx.self.key)
        return await target.call("keep", argument.sample).returning(Sample)

    @action()
    async def stamp(self, ctx: Context[State]) -> Sample:
        return Sample(at=datetime.now(UTC))

    @action()
    async def touch(self, ctx: Context[State]) -> None:
        ctx.state.sample.text = "touched"

    @action()
    async def ship(self, ctx: Context[State]) -> None:
        ctx.tell(ctx.ref("sink.shipments").call("emit", {"order": ctx.self.key}))
