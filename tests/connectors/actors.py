"""The host of the connector tests."""

from dataclasses import dataclass, field
from typing import Any

from callboard import Channel, Context, Deliver, JsonActor, Workflow, action, run, serve, workflow


@dataclass
class Received:
    items: list[Any] = field(default_factory=list)


class Ledger(JsonActor[Received]):
    @action()
    async def add(self, ctx: Context[Received], event: dict[str, Any]) -> None:
        """Records the event's number, and emits the event if it names a sink."""
        if event.get("fail"):
            raise RuntimeError("this event cannot be processed")
        ctx.state.items.append(event["n"])
        if sink := event.get("sink"):
            ctx.tell(ctx.ref(f"sink.{sink}").call("emit", event))


class Inbox(JsonActor[Received], channels=[Channel("news", "record", Deliver.EVERY)]):
    @action()
    async def record(self, ctx: Context[Received], payload: Any) -> None:
        item = {"payload": payload, "metadata": dict(ctx.metadata), "principal": str(ctx.principal)}
        ctx.state.items.append(item)

    @action()
    async def tell(self, ctx: Context[Received], call: dict[str, Any]) -> None:
        target = ctx.ref(call["type"], call.get("key", ""))
        ctx.tell(target.call(call["action"], call["payload"], metadata=call.get("metadata", {})))
        if call.get("fail"):
            raise RuntimeError("this turn does not commit")


@workflow
async def order(wf: Workflow, item: str) -> list[Any]:
    return [item, (await wf.signal("paid")).value]


if __name__ == "__main__":
    run(serve(Ledger, Inbox, order))
