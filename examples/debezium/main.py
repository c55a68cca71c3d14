"""The host of the Customer actors, each of which follows one row of a table."""

from dataclasses import dataclass
from typing import Any

from callboard import Context, JsonActor, action, run, serve


@dataclass
class Copy:
    row: dict[str, Any] | None = None
    changes: int = 0
    #: True after the tombstone, which lets Kafka drop the row's earlier records.
    forgotten: bool = False


class Customer(JsonActor[Copy]):
    """One customer. The actor's key is the row's primary key."""

    @action()
    async def change(self, ctx: Context[Copy], event: dict[str, Any] | None) -> None:
        ctx.state.forgotten = event is None
        if event is not None:
            ctx.state.row = event["after"]
            ctx.state.changes += 1


if __name__ == "__main__":
    run(serve(Customer))
