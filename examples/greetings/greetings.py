"""Each host publishes a greeting for every node, and one actor records the greetings."""

import asyncio
import logging
from dataclasses import dataclass, field

from callboard import CallError, Client, Context, JsonActor, Kind, ReadContext, Settings, action

from nodes import joining

LOG = logging.getLogger(__name__)
#: The channel that greetings are published on.
CHANNEL = "greetings"
#: The delay in seconds before a host retries an undelivered greeting.
AGAIN = 0.5


@dataclass
class Greeting:
    """The message that a host publishes when it first sees a node."""

    node: int
    address: str
    host: str


@dataclass
class Greeted:
    """A node that was greeted."""

    address: str
    #: The hosts that greeted the node, earliest first.
    hosts: list[str] = field(default_factory=list)


@dataclass
class Book:
    """The greeted nodes, keyed by node number."""

    open: bool = False
    nodes: dict[str, Greeted] = field(default_factory=dict)


class Greetings(JsonActor[Book], channels=[CHANNEL]):
    """Receives every greeting exactly once. Its kind is NAMED, so there is only one instance."""

    state_type = Book
    settings = Settings(kind=Kind.NAMED)

    @action()
    async def open(self, ctx: Context[Book]) -> None:
        """Opens the book. An actor receives channel messages only after it has stored state."""
        ctx.state.open = True

    @action()
    async def receive(self, ctx: Context[Book], greeting: Greeting) -> None:
        """Records a greeting. A restarted host greets every node again, which changes nothing."""
        greeted = ctx.state.nodes.setdefault(str(greeting.node), Greeted(greeting.address))
        greeted.address = greeting.address
        if greeting.host not in greeted.hosts:
            greeted.hosts.append(greeting.host)
            ctx.log.info("%s greets node %s at %s", greeting.host, greeting.node, greeting.address)

    @action(read_only=True)
    async def show(self, ctx: ReadContext[Book]) -> dict[str, Greeted]:
        """Returns the greeted nodes and the hosts that greeted them."""
        return ctx.state.nodes


async def greet(host: str) -> None:
    """Greets every node in the cluster, including nodes that join later, until cancelled."""
    async with Client() as client:
        async for node in joining():
            await _say(client, Greeting(node.number, node.address, host))


async def _say(client: Client, greeting: Greeting) -> None:
    """Publishes a greeting, retrying until the Greetings type is subscribed to receive it."""
    while True:
        try:
            await client.ref("Greetings").call("open")
            if (await client.publish(CHANNEL, greeting)).types:
                return
        except CallError as error:
            # This happens, for example, when no host has registered yet.
            LOG.info("failed to greet node %s; retrying: %s", greeting.node, error.reason)
        await asyncio.sleep(AGAIN)
