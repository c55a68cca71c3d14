"""A support agent with one actor per conversation, and the token usage of each customer."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import datetime

from callboard import ActorError, Change, Code, Context, JsonActor, Source, action, run, serve
from model import Message, Refund, complete, count_tokens, run_tool

#: The number of earlier messages that the model sees.
CONTEXT_MESSAGES = 20


@dataclass
class Pending:
    """A tool call that waits for approval."""

    id: str
    call: Refund
    since: datetime


@dataclass
class Thread:
    """The state stays small, because the messages are in the log."""

    customer: str = ""
    tokens: int = 0
    pending: Pending | None = None


@dataclass
class Prompt:
    customer: str
    text: str


@dataclass
class Decision:
    #: The id of the pending call, so that a late decision cannot apply to a newer call.
    id: str
    approved: bool


class Conversation(
    JsonActor[Thread],
    indexes={"by_wait": "pending.since timestamp"},
    queries={
        "waiting": "SELECT _key, customer, pending "
        "WHERE pending.since IS NOT NULL ORDER BY pending.since"
    },
):
    @action
    async def ask(self, ctx: Context[Thread], prompt: Prompt) -> AsyncIterator[str]:
        """Adds the user's message, and streams the reply."""
        if ctx.state.pending:
            raise ActorError(Code.FAILED_PRECONDITION, "WAITING", "a refund needs approval first")
        ctx.state.customer = ctx.state.customer or prompt.customer
        async for word in reply(ctx, Message("user", prompt.text)):
            yield word

    @action
    async def decide(self, ctx: Context[Thread], decision: Decision) -> None:
        """Approves or declines the pending tool call."""
        pending, ctx.state.pending = ctx.state.pending, None
        if pending is None or pending.id != decision.id:
            raise ActorError(Code.FAILED_PRECONDITION, "NOT_WAITING", "this call is not pending")
        # Commit the decision first. The tool then runs even if the caller or the host goes away.
        me = ctx.ref(ctx.self.type, ctx.self.key)
        ctx.tell(me.call("resume", pending.call if decision.approved else None))

    @action(internal=True)
    async def resume(self, ctx: Context[Thread], call: Refund | None) -> None:
        """Runs an approved tool call, and gives the model the result."""
        result = await run_tool(call, ctx.idempotency_key) if call else "The refund was declined."
        async for _ in reply(ctx, Message("tool", result)):
            ctx.heartbeat()


async def reply(ctx: Context[Thread], message: Message) -> AsyncIterator[str]:
    """Streams the model's reply. Both messages and the token count are committed together."""
    newest = await ctx.read_log(entry=Message, newest_first=True, limit=CONTEXT_MESSAGES)
    context = [*(entry.value for entry in reversed(newest.entries)), message]
    text, call = "", None
    async for part in complete(context):
        if isinstance(part, Refund):
            call = part
            ctx.state.pending = Pending(ctx.request_id, call, ctx.now())
        else:
            text += part
            yield part
    answer = Message("assistant", text, call)
    ctx.append_log(message)
    ctx.append_log(answer)
    ctx.state.tokens += count_tokens([*context, answer])


@dataclass
class Tokens:
    tokens: int = 0


class Usage(
    JsonActor[Tokens],
    sources=[Source("Conversation", "count", key="customer", fields=["tokens"])],
    indexes={"by_tokens": "tokens desc"},
    queries={"top": "SELECT _key AS customer, tokens ORDER BY tokens DESC LIMIT 10"},
):
    """A projection with one actor per customer, which sums that customer's conversations."""

    @action
    async def count(self, ctx: Context[Tokens], change: Change[Tokens]) -> None:
        ctx.state.tokens += (change.after or Tokens()).tokens - (change.before or Tokens()).tokens


if __name__ == "__main__":
    run(serve(Conversation, Usage))
