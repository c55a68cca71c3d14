"""The support agent and its tools. A run's `deps` is the customer's name."""

import logging

from pydantic_ai import Agent, RunContext

from callboard.pydantic_ai import CallboardDurability, idempotency_key
from model import choose_model

log = logging.getLogger("tools")

support = Agent(
    choose_model(),
    name="support",
    deps_type=str,
    instructions="You help the customers of a shop. Look an order up before you refund it.",
    capabilities=[CallboardDurability[str]()],
)


@support.tool
async def look_up_order(ctx: RunContext[str], order: str) -> str:
    """Returns the details of one of the customer's orders."""
    log.info("looking up order %r of %s", order, ctx.deps)
    return f"Order {order} is a blue vase for 40 euros."


@support.tool(requires_approval=True)
async def refund(ctx: RunContext[str], order: str) -> str:
    """Refunds one of the customer's orders."""
    # A crash during the call repeats it, so pass the key to your payment provider.
    log.info("refunding order %r of %s with key %s", order, ctx.deps, idempotency_key())
    return f"Order {order} was refunded."
