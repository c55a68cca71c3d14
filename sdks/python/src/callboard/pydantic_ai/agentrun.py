"""Runs an agent inside a workflow, and ends its stream."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from pydantic_ai.agent import AbstractAgent, AgentRunResult
from pydantic_ai.durable_exec import replay_scope
from pydantic_ai.exceptions import AgentRunError, FallbackExceptionGroup
from pydantic_ai.messages import UserContent

from ..errors import CallError
from ..streams import StreamType
from ..workflowdef import Duration
from ..workflows import Workflow
from .approvals import ApprovalDecision, Approvals, OnDecision, OnRequest
from .durability import RUN, CallboardDurability
from .errors import agent_failed
from .steps import Steps, Stopped

Output = TypeVar("Output")


@dataclass(frozen=True)
class AgentReply(Generic[Output]):
    """The outcome of an agent run."""

    #: The result of `agent.run`, with the output, the messages and the usage. None after a stop.
    result: AgentRunResult[Output] | None
    #: The text of all model calls. After a stop, it can have a few more tokens than the stream.
    text: str
    approvals: list[ApprovalDecision]

    @property
    def stopped(self) -> bool:
        """True if a caller has stopped the stream before the agent was done."""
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
    on_approval_request: OnRequest | None = None,
    on_approval_decision: OnDecision | None = None,
    **options: Any,
) -> AgentReply[Output]:
    """Runs `agent.run(prompt, **options)` with a step for each model call and each tool call.

    - `stream`, `key`: the stream for tokens and tool events. The key defaults to the run's id.
    - `end`: if false, the stream stays open after a success, for further values.
    - `approval_timeout`: how long the calls of a round wait for approval. Then they are denied.
    - `on_approval_request`, `on_approval_decision`: workflow code that runs for each such call,
      for example to notify the approvers.

    Raises `CallError` if the agent fails or the run is cancelled, and marks the stream as failed.
    To run agents several times in one workflow, give each its own `wf.scope`.
    """
    if CallboardDurability.from_agent(agent) is None:
        raise TypeError(f"agent {agent.name} needs capabilities=[CallboardDurability()]")
    steps = Steps(wf, stream, key or wf.id)
    approvals = Approvals(steps, approval_timeout, on_approval_request, on_approval_decision)
    result = None
    failure = None
    token = RUN.set((steps, approvals))
    try:
        with replay_scope():
            result = await agent.run(prompt, **options)
    except Stopped:
        pass
    except (CallError, AgentRunError, FallbackExceptionGroup) as error:
        # Any other exception is a bug, which blocks the run and leaves the stream open.
        failure = _failure(error)
    finally:
        RUN.reset(token)
    await steps.finish()
    if stream is not None and (end or failure is not None):
        # Readers get only the reason, because a provider's message can contain secrets.
        reason = None if failure is None else failure.reason
        name = "end-stream" if failure is None else "fail-stream"
        await wf.shielded().end_stream(name, stream, steps.key, reason)
    if failure is not None:
        raise failure
    return AgentReply(result, steps.text, approvals.decisions)


def _failure(error: Exception) -> CallError:
    """Returns the error that fails the run. A step's own error lets `retry` repeat that step."""
    last = error.exceptions[-1] if isinstance(error, FallbackExceptionGroup) else error
    if isinstance(last, CallError):
        return last
    return last.__cause__ if isinstance(last.__cause__, CallError) else agent_failed(error)
