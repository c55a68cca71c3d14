"""The host whose actions, queries and workflows the tests call as tools."""

import asyncio
from dataclasses import dataclass

from callboard import (
    ActorError,
    Code,
    Context,
    JsonActor,
    QueryDef,
    Signal,
    Tool,
    Workflow,
    action,
    serve,
    workflow,
)

approved = Signal[bool]("approved")


@dataclass
class Item:
    sku: str
    quantity: int = 1


@dataclass
class Refund:
    order: int
    needs_approval: bool = False


class Cart(JsonActor[dict]):
    @action(tool=Tool(name="add_to_cart", key="{subject}"))
    async def add(self, ctx: Context[dict], item: Item) -> dict[str, int]:
        """Adds an item to the user's cart."""
        if item.quantity < 1:
            raise ActorError(Code.INVALID_ARGUMENT, "BAD_QUANTITY", "the quantity must be positive")
        ctx.state[item.sku] = ctx.state.get(item.sku, 0) + item.quantity
        return ctx.state

    @action(tool=Tool("Empties any user's cart."))
    async def clear(self, ctx: Context[dict]) -> None:
        ctx.state.clear()

    @action()
    async def audit(self, ctx: Context[dict]) -> dict:
        return ctx.state


class Note(JsonActor[dict], queries={"all": QueryDef("SELECT _key", tool=Tool("Lists notes."))}):
    @action(tool=Tool("Saves a note."))
    async def save(self, ctx: Context[dict], text: str) -> str:
        ctx.state["text"] = text
        return text

    @action(tool=Tool("Saves a note of the organization.", key="{claim:org}:{key}"))
    async def share(self, ctx: Context[dict], text: str) -> None:
        ctx.state["text"] = text

    @action(read_only=True, tool=Tool("Fails with a secret in its message."))
    async def crash(self, ctx: Context[dict]) -> None:
        raise RuntimeError("the password is swordfish")


@workflow(signals=[approved], tool=Tool("Refunds an order.", key="{subject}:{key}"))
async def refund(wf: Workflow, request: Refund) -> str:
    if request.order < 0:
        raise ActorError(Code.NOT_FOUND, "NO_SUCH_ORDER", "the order does not exist")
    if request.needs_approval:
        await wf.signal(approved)
    return f"refunded {request.order}"


asyncio.run(serve(Cart, Note, refund))
