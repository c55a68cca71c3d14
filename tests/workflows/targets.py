"""A host for the actors and the other workflows that the tests use next to Script."""

import asyncio
from datetime import timedelta
from typing import Any

from callboard import (
    ActorError,
    Code,
    Context,
    Durability,
    JsonActor,
    Limit,
    ReadContext,
    RetryPolicy,
    Settings,
    Signal,
    Workflow,
    action,
    serve,
    workflow,
)


class Ledger(JsonActor[list[int]]):
    @action()
    async def add(self, ctx: Context[list[int]], amount: int) -> int:
        ctx.state.append(amount)
        return sum(ctx.state)

    @action()
    async def subtract(self, ctx: Context[list[int]], amount: int) -> None:
        ctx.state.append(-amount)

    @action(read_only=True)
    async def entries(self, ctx: ReadContext[list[int]]) -> list[int]:
        return ctx.state

    @action()
    async def relay(self, ctx: Context[list[int]], name: str) -> Any:
        return ctx.pipe(ctx.ref("Ledger", f"{ctx.self.key}-next").call(name, 7))

    @action()
    async def reject(self, ctx: Context[list[int]]) -> None:
        raise ActorError(Code.FAILED_PRECONDITION, "REJECTED")

    @action(retry=RetryPolicy(attempts=2, pause=0.01))
    async def crash(self, ctx: Context[list[int]]) -> None:
        raise RuntimeError("boom")

    @action(retry=RetryPolicy(attempts=100, pause=0.05, max_pause=1))
    async def first(self, ctx: Context[list[int]]) -> int:
        if not ctx.state:
            raise ActorError(Code.UNAVAILABLE, "EMPTY", try_again=True)
        return ctx.state[0]


class Cache(Ledger):
    settings = Settings(durability=Durability.VOLATILE)


@workflow(name="Brief", signals=[Signal("go")], retention=timedelta(hours=1))
async def brief(wf: Workflow, limit_key: str) -> None:
    await wf.limit("slot", Limit(limit_key, concurrency=1, workflow="Script"))


asyncio.run(serve(Ledger, Cache, brief))
