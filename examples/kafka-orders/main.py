"""The host of the Customer actors. It has no client for Kafka or RabbitMQ."""

from dataclasses import dataclass

from callboard import Context, JsonActor, action, run, serve

#: A customer who has spent this much gets express shipping.
EXPRESS_FROM_CENTS = 10_000


@dataclass
class Order:
    item: str
    cents: int


@dataclass
class Account:
    orders: int = 0
    spent_cents: int = 0


class Customer(JsonActor[Account]):
    """One customer. The actor's key is the key of the Kafka record."""

    @action()
    async def place(self, ctx: Context[Account], order: Order) -> None:
        # Each record is applied exactly once, so the totals need no check for duplicates.
        ctx.state.orders += 1
        ctx.state.spent_cents += order.cents
        shipment = {
            "order": f"{ctx.self.key}-{ctx.state.orders}",
            "item": order.item,
            "express": ctx.state.spent_cents >= EXPRESS_FROM_CENTS,
        }
        # The event is committed together with the state, and published afterwards.
        ctx.tell(ctx.ref("sink.shipments").call("emit", shipment))


if __name__ == "__main__":
    run(serve(Customer))
