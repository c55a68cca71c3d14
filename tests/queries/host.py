"""A host whose types are declared by its argument: a JSON object of class keywords by type."""

import asyncio
import json
import sys
from datetime import timedelta
from pathlib import Path

from callboard import (
    CallHistory,
    Change,
    Context,
    History,
    JsonActor,
    LogSettings,
    Source,
    action,
    serve,
)


def summary(state):
    """Replaces a large text with its length, so that the projection's own state stays small."""
    return state and state | {"text": len(state.get("text", ""))}


def with_age(settings):
    """Converts `max_age` from seconds."""
    return {k: timedelta(seconds=v) if k == "max_age" else v for k, v in settings.items()}


def actor_type(name, sources=(), log=None, broken=False, gate=None, initial=None, **keywords):
    if "call_history" in keywords:
        keywords["call_history"] = CallHistory(**with_age(keywords["call_history"]))

    class Declared(
        JsonActor[dict],
        sources=[Source(action="count", **source) for source in sources],
        log=LogSettings(**with_age(log or {})),
        history=History(revisions=3),
        **keywords,
    ):
        type_name = name

        if "state_version" in keywords:

            @staticmethod
            def migrate(state: dict, from_version: int) -> dict:
                state["price"] = state.pop("cost")
                return state

        if initial:

            @action()
            async def init(self, ctx: Context[dict]) -> None:
                ctx.state.setdefault("price", initial)

        @action()
        async def get(self, ctx: Context[dict]) -> dict:
            return ctx.state

        @action()
        async def set(self, ctx: Context[dict], fields: dict) -> None:
            ctx.tags.update(fields.pop("tags", {}))
            for entry in fields.pop("log", []):
                ctx.append_log(entry)
            if fields.pop("fail", False):
                raise ValueError("the test asked for a failure")
            for _ in range(fields.pop("tells", 0)):
                ctx.tell(ctx.ref("Mailer", "main").call("set", {}))
            ctx.state.update(fields)

        @action()
        async def write(self, ctx: Context[dict], fields: dict) -> None:
            """Also numbers its calls, in the state and in the log."""
            ctx.state.update(fields, writes=ctx.state.get("writes", 0) + 1)
            ctx.append_log(ctx.state["writes"])

        @action()
        async def remove(self, ctx: Context[dict]) -> None:
            ctx.delete()

        @action()
        async def count(self, ctx: Context[dict], change: Change[dict]) -> None:
            """Sums prices. Records each change that does not continue from the previous one."""
            if broken:
                raise ValueError("this version has a bug")
            # The test is another process, so a file is the only gate that it can open.
            while gate and Path(f"{gate}-{change.source.key}").exists():  # noqa: ASYNC110, ASYNC240
                await asyncio.sleep(0.02)
            for query in keywords.get("queries", {}):
                await ctx.query(name, query)
            seen = ctx.state.setdefault("seen", {})
            if seen.pop(change.source.key, None) != summary(change.before):
                ctx.state["gaps"] = ctx.state.get("gaps", 0) + 1
            if change.after is not None:
                seen[change.source.key] = summary(change.after)
            before, after = ((it or {}).get("price", 0) for it in (change.before, change.after))
            ctx.state["price"] = ctx.state.get("price", 0) + after - before
            ctx.state["changes"] = ctx.state.get("changes", 0) + 1

    return Declared


types = json.loads(sys.argv[1])
asyncio.run(serve(*(actor_type(name, **keywords) for name, keywords in types.items())))
