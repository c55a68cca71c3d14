"""The Python host of the deployment test (tests/src/deploys.rs).

The argument selects the version.
"""

import logging
import sys
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from callboard import Context, JsonActor, action, run, serve


@dataclass
class Entry:
    """A numbered call."""

    n: int
    amount: int


@dataclass
class TellTarget:
    """A one-way call that the account must send."""

    key: str
    delay_ms: int
    n: int
    amount: int


@dataclass
class Tell:
    """A call that also triggers a one-way call."""

    n: int
    amount: int
    tell: TellTarget


def tell(ctx: Context[Any], told: TellTarget) -> None:
    """Sends the one-way call."""
    other = ctx.ref("Account", told.key)
    call = other.call("add", Entry(told.n, told.amount))
    ctx.tell(call, delay=timedelta(milliseconds=told.delay_ms))


@dataclass
class Total:
    """The state of version 1."""

    total: int = 0
    entries: list[int] = field(default_factory=list)


class First(JsonActor[Total]):
    """Version 1."""

    type_name = "Account"

    @action()
    async def add(self, ctx: Context[Total], entry: Entry) -> Any:
        """Records a call."""
        ctx.state.total += entry.amount
        ctx.state.entries.append(entry.n)
        return {"version": 1}

    @action()
    async def tell(self, ctx: Context[Total], entry: Tell) -> Any:
        """Records a call and sends a one-way call."""
        tell(ctx, entry.tell)
        return await self.add(ctx, Entry(entry.n, entry.amount))

    @action()
    async def gift(self, ctx: Context[Total], entry: Entry) -> Any:
        """Records a call. Version 2 removes this action."""
        return await self.add(ctx, entry)


@dataclass
class Balance:
    """The state from version 2 on."""

    balance: int = 0
    entries: list[int] = field(default_factory=list)
    owner: str = ""
    last: Entry | None = None


class Second(JsonActor[Balance], state_version=1):
    """Version 2."""

    type_name = "Account"

    @staticmethod
    def migrate(state: Any, from_version: int) -> Any:
        """Renames `total` to `balance`."""
        state["balance"] = state.pop("total")
        return state

    @action()
    async def add(self, ctx: Context[Balance], entry: Entry) -> Any:
        """Records a call."""
        ctx.state.balance += entry.amount
        ctx.state.entries.append(entry.n)
        ctx.state.last = entry
        return {"version": 2}

    @action()
    async def tell(self, ctx: Context[Balance], entry: Tell) -> Any:
        """Records a call and sends a one-way call."""
        tell(ctx, entry.tell)
        return await self.add(ctx, Entry(entry.n, entry.amount))


class Third(Second, state_version=2):
    """Version 3, whose migration reads a field that no state has."""

    type_name = "Account"

    @staticmethod
    def migrate(state: Any, from_version: int) -> Any:
        """Fails for every state."""
        state["balance"] = state.pop("saldo")
        return state


class Fourth(Second, state_version=1):
    """Version 4, which restores the removed action."""

    type_name = "Account"

    @action()
    async def gift(self, ctx: Context[Balance], entry: Entry) -> Any:
        """Records a call."""
        return await self.add(ctx, entry)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    versions: list[type[JsonActor[Any]]] = [First, Second, Third, Fourth]
    run(serve(versions[int(sys.argv[1]) - 1]))
