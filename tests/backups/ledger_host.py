"""A host whose calls write every kind of row."""

import asyncio

from callboard import (
    Channel,
    Context,
    Deliver,
    History,
    JsonActor,
    LogSettings,
    Workflow,
    action,
    serve,
    workflow,
)


@workflow()
async def receipt(wf: Workflow, number: int) -> int:
    await wf.sleep("wait", 0.3)
    return await wf.step("double", lambda: number * 2)


class Ledger(
    JsonActor[dict],
    indexes={"byLast": "last plaintext"},
    queries={"upTo": "SELECT _key WHERE last = :last"},
    history=History(revisions=3),
    log=LogSettings(max_entries=20),
):
    @action()
    async def add(self, ctx: Context[dict], number: int) -> int:
        key = ctx.self.key
        ctx.state.update(last=number, count=ctx.state.get("count", 0) + 1)
        ctx.append_log(number)
        ctx.tell(ctx.ref("Mirror", key).call("add", number))
        ctx.set_timer("ring", ctx.ref("Ledger", key).call("ring", number), delay=0.5)
        if number % 10 == 0:
            ctx.tell(receipt.ref(ctx, f"{key}-{number}").start(number))
            ctx.broadcast("news", number)
        return ctx.state["count"]

    @action()
    async def ring(self, ctx: Context[dict], number: int) -> None:
        ctx.state["rung"] = number


class Mirror(JsonActor[dict]):
    @action()
    async def add(self, ctx: Context[dict], number: int) -> None:
        ctx.state.update(last=number, count=ctx.state.get("count", 0) + 1)


class Reader(JsonActor[dict], channels=[Channel("news", "read", Deliver.EVERY)]):
    @action()
    async def read(self, ctx: Context[dict], number: int) -> None:
        ctx.state["last"] = number


class Note(JsonActor[dict]):
    @action()
    async def set(self, ctx: Context[dict], fields: dict) -> int:
        for entry in fields.pop("log", []):
            ctx.append_log(entry)
        ctx.tags.update(fields.pop("tags", {}))
        ctx.state.update(fields)
        return ctx.fence.epoch


asyncio.run(serve(Ledger, Mirror, Reader, Note, receipt))
