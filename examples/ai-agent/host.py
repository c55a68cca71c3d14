"""The host: one actor per conversation, and one workflow run and one stream per reply."""

import logging
import uuid
from dataclasses import asdict, dataclass, field
from datetime import timedelta
from typing import Any, Literal

from pydantic_ai.messages import ModelMessage, ModelRequest, ModelResponse, TextPart, ToolReturnPart

from agent import support
from callboard import (
    ActorError,
    CallError,
    CallHistory,
    Code,
    Context,
    JsonActor,
    ReadContext,
    StreamType,
    Tool,
    Workflow,
    action,
    run,
    serve,
    workflow,
)
from callboard.pydantic_ai import AgentReply, ApprovalRequest, approval, run_agent, stop

#: The number of earlier messages that the model sees.
CONTEXT_MESSAGES = 20
QUESTION_LENGTH_MAX = 4000
APPROVAL_TIMEOUT = timedelta(days=3)

replies = StreamType("Reply")


@dataclass
class Message:
    """One entry of a conversation's log."""

    role: Literal["user", "assistant"]
    text: str
    #: The id of the reply's run, which is also the key of its stream.
    reply: str
    #: The approvals and tool results, in the form that they have in the stream.
    events: list[dict[str, Any]] = field(default_factory=list)
    status: Literal["ended", "stopped", "failed"] = "ended"


@dataclass
class Question:
    text: str


@dataclass
class Task:
    customer: str
    text: str
    context: list[Message]


@dataclass
class Thread:
    """The state stays small, because the messages are in the log."""

    #: The reply in progress.
    reply: str | None = None
    is_stopping: bool = False
    pending: list[ApprovalRequest] = field(default_factory=list)
    #: Lets the index find the conversations with pending calls.
    is_waiting: bool = False


class Conversation(
    JsonActor[Thread],
    call_history=CallHistory(max_age=timedelta(days=90)),
    indexes={"by_wait": "is_waiting"},
    queries={"waiting": "SELECT _key, reply, pending WHERE is_waiting = true"},
):
    """A customer's conversation. Its key is the customer's name."""

    @action(tool=Tool(name="ask_support", key="{subject}"))
    async def ask(self, ctx: Context[Thread], question: Question) -> str:
        """Sends a message to the shop's support agent, and returns the id of the coming reply."""
        if not 0 < len(question.text) <= QUESTION_LENGTH_MAX:
            text = f"A message must have 1 to {QUESTION_LENGTH_MAX} characters."
            raise ActorError(Code.INVALID_ARGUMENT, "BAD_LENGTH", text)
        if ctx.state.reply:
            raise ActorError(Code.FAILED_PRECONDITION, "BUSY", "Wait for the reply, or stop it.")
        reply = f"{ctx.self.key}:{uuid.uuid4().hex}"
        task = Task(ctx.self.key, question.text, await self.messages(ctx))
        ctx.state = Thread(reply)
        ctx.append_log(Message("user", question.text, reply))
        ctx.tell(answer.ref(ctx, reply).start(task))
        return reply

    @action(read_only=True, tool=Tool(name="read_support_messages", key="{subject}"))
    async def messages(self, ctx: ReadContext[Thread]) -> list[Message]:
        """Returns the latest messages between the user and the support agent, oldest first."""
        newest = await ctx.read_log(entry=Message, newest_first=True, limit=CONTEXT_MESSAGES)
        return [entry.value for entry in reversed(newest.entries)]

    @action
    async def stop(self, ctx: Context[Thread]) -> None:
        """Stops the reply in progress."""
        if ctx.state.reply and not ctx.state.is_stopping:
            ctx.state.is_stopping = True
            await replies.ref(ctx, ctx.state.reply).stop()
            if ctx.state.pending:
                end_wait(ctx)

    @action(internal=True)
    async def on_request(self, ctx: Context[Thread], request: ApprovalRequest) -> None:
        ctx.state.pending.append(request)
        ctx.state.is_waiting = True
        if ctx.state.is_stopping:
            end_wait(ctx)

    @action(internal=True)
    async def on_decision(self, ctx: Context[Thread], request_id: str) -> None:
        ctx.state.pending = [one for one in ctx.state.pending if one.id != request_id]
        ctx.state.is_waiting = bool(ctx.state.pending)

    @action(internal=True)
    async def on_reply(self, ctx: Context[Thread], message: Message) -> None:
        ctx.append_log(message)
        if message.reply == ctx.state.reply:
            ctx.state = Thread()


def end_wait(ctx: Context[Thread]) -> None:
    """A run that waits for approval does not write, so it does not notice its stopped stream."""
    assert ctx.state.reply
    ctx.tell(answer.ref(ctx, ctx.state.reply).signal(stop, None))


@workflow(name="Answer", signals=[approval, stop])
async def answer(wf: Workflow, task: Task) -> None:
    conversation = wf.ref("Conversation", task.customer)
    try:
        reply = await run_agent(
            wf,
            support,
            task.text,
            deps=task.customer,
            message_history=[to_model(message) for message in task.context if message.text],
            stream=replies,
            approval_timeout=APPROVAL_TIMEOUT,
            on_approval_request=lambda wf, it: wf.tell("add", conversation.call("on_request", it)),
            on_approval_decision=lambda wf, it: wf.tell(
                "remove", conversation.call("on_decision", it.id)
            ),
        )
    except CallError:
        failure = Message("assistant", "", wf.id, status="failed")
        await wf.shielded().tell("report-failure", conversation.call("on_reply", failure))
        raise
    await wf.shielded().tell("save", conversation.call("on_reply", to_message(wf.id, reply)))


def to_model(message: Message) -> ModelMessage:
    if message.role == "user":
        return ModelRequest.user_text_prompt(message.text)
    return ModelResponse([TextPart(message.text)])


def to_message(reply_id: str, reply: AgentReply[str]) -> Message:
    events = [{"type": "approval", **asdict(decision)} for decision in reply.approvals]
    for message in reply.messages:
        for part in message.parts:
            if isinstance(part, ToolReturnPart) and part.outcome == "success":
                events.append(
                    {"type": "tool_result", "name": part.tool_name, "result": part.content}
                )
    return Message(
        "assistant", reply.text, reply_id, events, "stopped" if reply.stopped else "ended"
    )


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(name)s: %(message)s")
    run(serve(Conversation, answer, replies))
