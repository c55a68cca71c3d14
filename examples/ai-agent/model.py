"""A scripted model and its tool. Replace them with calls to a real model and payment provider."""

from __future__ import annotations

import logging
import re
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True)
class Refund:
    """The model's request to call the refund tool."""

    order: str


@dataclass(frozen=True)
class Message:
    """One entry of a conversation's log."""

    role: Literal["user", "assistant", "tool"]
    text: str
    tool_call: Refund | None = None


async def complete(context: Sequence[Message]) -> AsyncIterator[str | Refund]:
    """Streams the words of a reply, which may end with a tool call."""
    last = context[-1]
    orders = re.findall(r"order (\d+)", " ".join(one.text.lower() for one in context))
    call = None
    if last.role == "tool":
        text = f"Thanks for waiting. {last.text}"
    elif "refund" not in last.text.lower():
        text = "How can I help?"
    elif not orders:
        text = "Which order should I refund?"
    else:
        text, call = "A colleague must approve this refund.", Refund(orders[-1])
    for word in re.findall(r"\S+\s*", text):
        yield word
    if call:
        yield call


def count_tokens(messages: Sequence[Message]) -> int:
    """Counts each word as one token."""
    return sum(len(one.text.split()) for one in messages)


async def run_tool(call: Refund, idempotency_key: str) -> str:
    """Runs the tool. A turn can run again, so a real provider must deduplicate by the key."""
    logging.info("refunding order %s with idempotency key %s", call.order, idempotency_key)
    return f"Order {call.order} was refunded."
