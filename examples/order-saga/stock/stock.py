"""The stock of an item: one actor per item that reserves goods for orders and sends them.

Sagas call it, so its actions are idempotent. Each runs once per order, and releasing an unknown
order is not an error.
"""

from dataclasses import dataclass, field

from callboard import ActorError, Code, Context, JsonActor, ReadContext, action


@dataclass
class Shelf:
    """The inventory of one item."""

    available: int = 0
    #: The quantity reserved for each order.
    reserved: dict[str, int] = field(default_factory=dict)
    #: The quantity sent for each order.
    sent: dict[str, int] = field(default_factory=dict)


@dataclass
class Reserve:
    """A request to reserve goods for an order."""

    order: str
    count: int


@dataclass
class Release:
    """A request to release an order's reservation."""

    order: str


@dataclass
class Send:
    """A request to send an order's goods to an address."""

    order: str
    address: str


class Stock(JsonActor[Shelf]):
    """The stock of one item; the item is the actor's key."""

    state_type = Shelf

    @action()
    async def add(self, ctx: Context[Shelf], count: int) -> int:
        """Adds goods and returns the available quantity."""
        ctx.state.available += count
        return ctx.state.available

    @action()
    async def reserve(self, ctx: Context[Shelf], wanted: Reserve) -> None:
        """Reserves goods for an order."""
        shelf = ctx.state
        if wanted.order in shelf.reserved or wanted.order in shelf.sent:
            return
        if wanted.count > shelf.available:
            message = f"cannot reserve {wanted.count} of {ctx.self.key}: only {shelf.available} available"
            raise ActorError(Code.FAILED_PRECONDITION, "OUT_OF_STOCK", message)
        shelf.available -= wanted.count
        shelf.reserved[wanted.order] = wanted.count

    @action()
    async def release(self, ctx: Context[Shelf], given: Release) -> None:
        """Releases an order's reservation, if it has one."""
        ctx.state.available += ctx.state.reserved.pop(given.order, 0)

    @action()
    async def send(self, ctx: Context[Shelf], parcel: Send) -> None:
        """Sends the goods that are reserved for an order."""
        shelf = ctx.state
        if parcel.order in shelf.sent:
            return
        if not parcel.address:
            raise ActorError(Code.INVALID_ARGUMENT, "NO_ADDRESS", f"order {parcel.order} has no address")
        if parcel.order not in shelf.reserved:
            raise ActorError(Code.FAILED_PRECONDITION, "NOT_RESERVED", f"order {parcel.order} has no reservation")
        shelf.sent[parcel.order] = shelf.reserved.pop(parcel.order)

    @action(read_only=True)
    async def show(self, ctx: ReadContext[Shelf]) -> Shelf:
        """Returns the available, reserved and sent quantities."""
        return ctx.state
