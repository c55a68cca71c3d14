"""Callboard's Python host."""

import asyncio
from typing import Any

from callboard import Context, JsonActor, action, serve

Json = dict[str, Any]


class Counter(JsonActor[Json]):
    @action()
    async def add(self, ctx: Context[Json], argument: Json) -> Json:
        total = ctx.state.get("total", 0) + argument["amount"]
        ctx.state["total"] = total
        ctx.state.setdefault("note", "x" * 76)
        return {"total": total}


asyncio.run(serve(Counter))
