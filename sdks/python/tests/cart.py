"""JSON actors that several tests use."""

import asyncio
from dataclasses import dataclass, field

from callboard import ActorError, ActorId, Code, Context, JsonActor, ReadContext, action


@dataclass
class Item:
    """An item in a cart."""

    name: str
    count: int = 1


@dataclass
class CartState:
    """The contents of a cart."""

    items: dict[str, int] = field(default_factory=dict)
    opened: int = 0


class Cart(JsonActor[CartState]):
    """A shopping cart."""

    state_type = CartState

    @action("Init")
    async def init(self, ctx: Context[CartState]) -> None:
        """Counts the activations."""
        ctx.state.opened += 1

    @action()
    async def put(self, ctx: Context[CartState], item: Item) -> dict[str, int]:
        """Adds an item."""
        ctx.state.items[item.name] = ctx.state.items.get(item.name, 0) + item.count
        if ctx.state.items[item.name] > 10:
            raise ActorError(Code.OUT_OF_RANGE, "TOO_MANY", f"too many {item.name}")
        ctx.tags["last"] = item.name
        return ctx.state.items

    @action(read_only=True)
    async def items(self, ctx: ReadContext[CartState]) -> dict[str, int]:
        """Returns the cart's contents."""
        ctx.state.items["ghost"] = 1
        return {name: count for name, count in ctx.state.items.items() if name != "ghost"}

    @action()
    async def hang(self, ctx: Context[CartState]) -> None:
        """Runs until it is cancelled."""
        ctx.state.items.clear()
        await asyncio.Event().wait()

    @action()
    async def order(self, ctx: Context[CartState], stock: str) -> str:
        """Calls the Stock actor once for each item."""
        target = ActorId("Stock", stock)
        for name, count in ctx.state.items.items():
            await ctx.call(target, "take", {"name": name, "count": count})
        ctx.state.items.clear()
        return f"ordered at {ctx.now():%H:%M}"

    @action()
    def order_in_thread(self, ctx: Context[CartState], stock: str) -> int:
        """Calls the Stock actor from a plain (not async) action."""
        left: int = ctx.wait(ctx.call(ActorId("Stock", stock), "take", {"name": "pen", "count": 1}))
        return left


class Stock(JsonActor[dict[str, int]]):
    """Holds the stock of each item."""

    @action()
    async def take(self, ctx: Context[dict[str, int]], item: Item) -> int:
        """Takes from the stock."""
        left = ctx.state.get(item.name, 5) - item.count
        if left < 0:
            raise ActorError(Code.FAILED_PRECONDITION, "OUT_OF_STOCK", f"no more {item.name}")
        ctx.state[item.name] = left
        return left

    @action()
    async def call_back(self, ctx: Context[dict[str, int]]) -> None:
        """Calls back the actor that is waiting for this turn, which forms a cycle."""
        assert ctx.caller is not None
        await ctx.call(ctx.caller, "items")
