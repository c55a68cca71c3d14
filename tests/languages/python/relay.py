"""The Python host of tests/proxy/languages_tests.py."""

import asyncio
import os
from dataclasses import dataclass

from callboard import Context, JsonActor, action, serve
from script import script
from values import ValuesPython
from writer import Writer, tokens


@dataclass
class State:
    total: int = 0
    told: int = 0


@dataclass
class Pass:
    amount: int
    route: list[str]


class RelayPython(JsonActor[State]):
    @action("pass")
    async def pass_on(self, ctx: Context[State], argument: Pass) -> dict[str, int]:
        ctx.state.total += argument.amount
        if not argument.route:
            return {"hops": 1}
        target = ctx.ref(argument.route[0], ctx.self.key)
        ctx.tell(target.call("note", {"amount": argument.amount}))
        reply = await target.call("pass", Pass(argument.amount, argument.route[1:]))
        return {"hops": reply["hops"] + 1}

    @action()
    async def note(self, ctx: Context[State], argument: dict[str, int]) -> None:
        ctx.state.told += argument["amount"]


if os.getenv("SCRIPT_DIRECTORY"):
    asyncio.run(serve(script, tokens, Writer, system=os.getenv("CALLBOARD_SYSTEM", "default")))
else:
    asyncio.run(serve(RelayPython, ValuesPython))
