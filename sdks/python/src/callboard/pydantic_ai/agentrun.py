"""Runs an agent inside a workflow, and ends its stream."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from pydantic_ai import capture_run_messages
from pydantic_ai.agent import AbstractAgent, AgentRunResult
from pydantic_ai.durable_exec import replay_scope
from pydantic_ai.exceptions import AgentRunError, FallbackExceptionGroup, UserError
from pydantic_ai.messages import (
    ModelMessage,
    ModelRequest,
    ModelResponse,
    TextPart,
    UserContent,
    repair_messages,
)

from ..errors import ActorError, CallError, Code
from ..foreignwaits import TOLERATED
from ..streams import StreamType, stream_name
from ..workflowdef import Duration, Signal
from ..workflows import Workflow
from .approvals import ApprovalDecision, Approvals, OnDecision, OnRequest, approval, stop
from .calls import close_calls, publish
from .durability import RUN, AgentRun, CallboardDurability
from .errors import AGENT_FAILED, agent_failed
from .replystream import ReplyStream
from .steps import Steps, Stopped, segment
from .transcript import ROUND_SEPARATOR

Output = TypeVar("Output")


@dataclass(frozen=True)
class AgentReply(Generic[Output]):
    """The outcome of an agent run."""

    #: The result of `agent.run`, with the output, the messages and the usage. None after a stop.
    result: AgentRunResult[Output] | None
    #: The text of the model's responses without the rejected ones, with an empty line between
    #: rounds. After a stop, it can have a few more tokens than the stream.
    text: str
    approvals: list[ApprovalDecision]
    #: The `message_history` for the next turn. After a stop, it has the results of the completed
    #: tools and the text so far.
    messages: list[ModelMessage]

    @property
    def stopped(self) -> bool:
        """True if a caller has stopped the reply before the agent was done."""
        return self.result is None


async def run_agent(
    wf: Workflow,
    agent: AbstractAgent[Any, Output],
    prompt: str | Sequence[UserContent] | None = None,
    *,
    stream: StreamType | str | None = None,
    key: str = "",
    end: bool = True,
    approval_timeout: Duration | None = None,
    approval_signal: Signal[Any] = approval,
    stop_signal: Signal[Any] = stop,
    on_approval_request: OnRequest | None = None,
    on_approval_decision: OnDecision | None = None,
    **options: Any,
) -> AgentReply[Output]:
    """Runs `agent.run(prompt, **options)` with a step for each model call and each tool call.

    - `stream`, `key`: the stream for tokens and tool events. The key defaults to the run's id.
    - `end`: if false, the stream stays open after a success, for further values.
    - `approval_timeout`: how long the calls of a round wait for approval. Then they are denied.
    - `approval_signal`, `stop_signal`: agents that run in parallel each need their own signals.
    - `on_approval_request`, `on_approval_decision`: workflow code that runs for each such call,
      for example to notify the approvers.

    Raises `CallError` if the agent fails or the run is cancelled, and marks the stream as failed.
    To run agents several times in one workflow, give each its own `wf.scope`.
    """
    durability = CallboardDurability.from_agent(agent)
    if durability is None:
        raise TypeError(f"agent {agent.name} needs capabilities=[CallboardDurability()]")
    key = key or wf.id
    steps = Steps(wf, None if stream is None else ReplyStream(wf, stream, key))
    approvals = Approvals(
        steps,
        approval_signal,
        stop_signal,
        approval_timeout,
        on_approval_request,
        on_approval_decision,
    )
    run = AgentRun(steps, approvals, options.get("output_type") or agent.output_type)
    result = None
    failure = None
    with capture_run_messages() as captured:
        try:
            result = await _run_loop(run, segment(durability.name), agent, prompt, options)
        except (CallError, AgentRunError, FallbackExceptionGroup) as error:
            # Any other exception is a bug, which blocks the run and leaves the stream open.
            failure = _failure(error)
    await steps.finish()
    if stream is not None:
        if failure is not None:
            await wf.shielded().end_stream("fail-stream", stream, key, failure.reason)
        elif steps.stopped:
            # The stream is still open after the stop signal, or it may have expired.
            await wf.shielded().tell("stop-stream", wf.ref(stream_name(stream), key).call("stop"))
        elif end:
            await wf.shielded().end_stream("end-stream", stream, key)
    if failure is not None:
        raise failure
    transcript = steps.transcript
    if result is not None:
        messages = result.all_messages()
    else:
        messages = _messages_after_stop(captured, transcript.aborted_text)
    return AgentReply(result, transcript.text, approvals.decisions, messages)


async def _run_loop(
    run: AgentRun,
    name: str,
    agent: AbstractAgent[Any, Output],
    prompt: str | Sequence[UserContent] | None,
    options: dict[str, Any],
) -> AgentRunResult[Output] | None:
    """Returns None after a stop."""
    steps = run.steps
    # A repeated attempt of the first model call must know that the stream has existed.
    await publish(steps, f"{name}/open-stream", [])
    token = RUN.set(run)
    # Pydantic AI runs plain callbacks in threads. The names of steps do not depend on their order.
    tolerated = TOLERATED.set(True)
    try:
        with replay_scope():
            result: AgentRunResult[Output] = await agent.run(prompt, **options)
    except Stopped:
        return None
    except UserError as error:
        if not run.deferred_tools:
            raise
        message = (
            f"the call of tool {run.deferred_tools[0]} was deferred, and nothing handles it; add a "
            "HandleDeferredToolCalls capability, or DeferredToolRequests to the output types"
        )
        raise ActorError(Code.FAILED_PRECONDITION, AGENT_FAILED, message) from error
    finally:
        TOLERATED.reset(tolerated)
        RUN.reset(token)
    if steps.stopped:
        return None
    last = result.all_messages()[-1]
    await close_calls(
        steps, f"{name}/results", last.parts if isinstance(last, ModelRequest) else []
    )
    return result


def _messages_after_stop(captured: list[ModelMessage], aborted_text: str) -> list[ModelMessage]:
    messages = [message for message in captured if message.parts]
    if text := aborted_text.removeprefix(ROUND_SEPARATOR):
        messages.append(ModelResponse([TextPart(text)]))
    return repair_messages(messages)


def _failure(error: Exception) -> CallError:
    """Returns the error that fails the run. A step's own error lets `retry` repeat that step."""
    last = error.exceptions[-1] if isinstance(error, FallbackExceptionGroup) else error
    if isinstance(last, CallError):
        return last
    return last.__cause__ if isinstance(last.__cause__, CallError) else agent_failed(error)
