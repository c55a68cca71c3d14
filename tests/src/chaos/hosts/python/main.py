"""The chaos test's actors in Python. They behave like those in tests/src/chaos/host.rs.

Ledgers deliberately do not deduplicate adds, because the server must apply each add once.
"""

import logging
import random
from dataclasses import dataclass, field
from datetime import timedelta

from callboard import Context, Durability, JsonActor, ReadContext, Settings, action, run, serve

#: Short, so that actors are constantly deactivated and reactivated. All hosts use this value.
IDLE = timedelta(seconds=2)

#: The snapshot interval of the tallies.
SAVE = timedelta(seconds=1)

#: The upper bound of a counter's random `life` id, which every language represents exactly.
INCARNATION_ID_MAX = 1 << 52


@dataclass
class Ledger:
    """Every add, in the order in which they were applied."""

    total: int = 0
    entries: list[tuple[int, int]] = field(default_factory=list)


@dataclass
class Add:
    """One add."""

    add: int
    amount: int


@dataclass
class Receipt:
    """The number and sum of a ledger's adds."""

    count: int
    total: int


class ChaosLedger(JsonActor[Ledger]):
    """Records every add."""

    state_type = Ledger
    settings = Settings(idle_timeout=IDLE)

    @action()
    async def add(self, ctx: Context[Ledger], entry: Add) -> Receipt:
        """Records an add, and returns the updated count and total."""
        ctx.state.total += entry.amount
        ctx.state.entries.append((entry.add, entry.amount))
        return Receipt(len(ctx.state.entries), ctx.state.total)

    @action(read_only=True)
    async def read(self, ctx: ReadContext[Ledger]) -> Receipt:
        """Returns the current count and total."""
        return Receipt(len(ctx.state.entries), ctx.state.total)


@dataclass
class Value:
    """A value; 0 if none was ever written."""

    value: int = 0


@dataclass
class Swap:
    """The argument of a compare-and-swap."""

    expected: int
    value: int


@dataclass
class Swapped:
    """The result of a compare-and-swap."""

    swapped: bool


class ChaosRegister(JsonActor[Value]):
    """Holds a value."""

    state_type = Value
    settings = Settings(idle_timeout=IDLE)

    @action()
    async def write(self, ctx: Context[Value], new: Value) -> None:
        """Sets the value."""
        ctx.state.value = new.value

    @action()
    async def swap(self, ctx: Context[Value], swap: Swap) -> Swapped:
        """Sets the value if it is the expected one."""
        if ctx.state.value != swap.expected:
            return Swapped(False)
        ctx.state.value = swap.value
        return Swapped(True)

    @action(read_only=True)
    async def read(self, ctx: ReadContext[Value]) -> Value:
        """Returns the value."""
        return Value(ctx.state.value)


@dataclass
class CounterState:
    """A counter's state: a random id that its first turn generates, and the count."""

    life: int = 0
    count: int = 0


@dataclass
class Counted:
    """A counter's reply: the turn's epoch, the counter's random id, and the new count."""

    epoch: int
    life: int
    count: int


class ChaosCounter(JsonActor[CounterState]):
    """Counts calls for as long as it is in memory."""

    state_type = CounterState
    settings = Settings(durability=Durability.VOLATILE, idle_timeout=IDLE)

    @action()
    async def count(self, ctx: Context[CounterState]) -> Counted:
        """Counts the call."""
        return _count(ctx)


class ChaosTally(JsonActor[CounterState]):
    """Counts calls, and is saved periodically."""

    state_type = CounterState
    settings = Settings(
        durability=Durability.SNAPSHOT, idle_timeout=IDLE, snapshot_interval=SAVE
    )

    @action()
    async def count(self, ctx: Context[CounterState]) -> Counted:
        """Counts the call."""
        return _count(ctx)


def _count(ctx: Context[CounterState]) -> Counted:
    if ctx.state.life == 0:
        ctx.state.life = random.randrange(1, INCARNATION_ID_MAX)
    ctx.state.count += 1
    return Counted(ctx.fence.epoch, ctx.state.life, ctx.state.count)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    run(serve(ChaosLedger, ChaosRegister, ChaosCounter, ChaosTally))
