"""Waits for people to approve or deny tool calls."""

import contextlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime, timedelta
from typing import Any
from weakref import WeakKeyDictionary

from pydantic_ai.messages import ToolCallPart
from pydantic_ai.tools import DeferredToolResults, ToolDenied

from ..errors import ActorError, Code, PayloadError
from ..execution import Execution
from ..times import millis
from ..workflowdef import Duration, Signal
from ..workflows import Received, Workflow
from .calls import arguments_of, publish
from .errors import AGENT_FAILED
from .steps import STOPPED_TEXT, Steps, segment
from .transcript import unused_id

#: The signal `{"id": ID, "approved": BOOLEAN, "reason"?: TEXT}`. It has no value type, because a
#: value that cannot be decoded would block the run.
approval: Signal[Any] = Signal("approval")
#: The signal that stops a reply which waits for approval. Its value is ignored.
stop: Signal[Any] = Signal("stop")

TIMEOUT_REASON = "Nobody approved the call in time."
#: An open stream expires after 30 days without a write, and would then count as stopped.
RENEWAL_INTERVAL = timedelta(days=7)

#: The approval signals for which an agent of each execution is waiting.
_AWAITED: WeakKeyDictionary[Execution, set[str]] = WeakKeyDictionary()


@dataclass(frozen=True)
class ApprovalRequest:
    """A tool call that waits for approval."""

    #: The call's id in the stream. If the model repeats an id, the later calls get `#2` and so on.
    id: str
    name: str
    arguments: Any


@dataclass(frozen=True)
class ApprovalDecision(ApprovalRequest):
    """A tool call, and the decision about it."""

    approved: bool
    #: The signal's sender. None after a timeout, or if authentication is off.
    approver: str | None
    reason: str | None


#: These receive a handle with its own scope, through which they can run operations.
OnRequest = Callable[[Workflow, ApprovalRequest], Awaitable[object]]
OnDecision = Callable[[Workflow, ApprovalDecision], Awaitable[object]]


@dataclass
class Approvals:
    """The approvals of one agent run."""

    steps: Steps
    approval_signal: Signal[Any]
    stop_signal: Signal[Any]
    timeout: Duration | None
    on_request: OnRequest | None
    on_decision: OnDecision | None
    decisions: list[ApprovalDecision] = field(default_factory=list)
    _ids: set[str] = field(default_factory=set)

    async def decide(self, prefix: str, calls: Sequence[ToolCallPart]) -> DeferredToolResults:
        """Waits until each call is approved or denied. A stop denies all of them."""
        by_id = {self._new_id(call): call for call in calls}
        requests = [
            ApprovalRequest(key, call.tool_name, arguments_of(call)) for key, call in by_id.items()
        ]
        with self._reserve_signal():
            decisions = await self._ask(self.steps.unique(f"{prefix}/approval"), requests)
        results = DeferredToolResults()
        for key, call in by_id.items():
            if self.steps.stopped:
                results.approvals[call.tool_call_id] = ToolDenied(STOPPED_TEXT)
            else:
                reason = decisions[key].reason
                denial = ToolDenied(reason) if reason else ToolDenied()
                results.approvals[call.tool_call_id] = decisions[key].approved or denial
        return results

    @contextlib.contextmanager
    def _reserve_signal(self) -> Iterator[None]:
        """Two agents that wait for one signal would discard each other's decisions."""
        awaited = _AWAITED.setdefault(self.steps.wf._execution, set())
        name = self.approval_signal.name
        if name in awaited:
            message = (
                f"two agents of this run wait for the signal {name!r} at the same time; pass each "
                "its own approval_signal and stop_signal, or run them in child workflows"
            )
            raise ActorError(Code.FAILED_PRECONDITION, AGENT_FAILED, message)
        awaited.add(name)
        try:
            yield
        finally:
            awaited.remove(name)

    async def _ask(
        self, name: str, requests: Sequence[ApprovalRequest]
    ) -> dict[str, ApprovalDecision]:
        """Returns the decision about each request, unless the reply is stopped."""
        wf = self.steps.wf.scope(name)
        await self._discard_early_signals(name)
        events = [{"type": "approval_request", **asdict(one)} for one in requests]
        await publish(self.steps, f"{name}/request", events)
        if self.on_request is not None and not self.steps.stopped:
            for request in requests:
                await self.on_request(wf.scope(f"request:{segment(request.id)}"), request)
        deadline = None
        if self.timeout is not None:
            deadline = await wf.now("since") + timedelta(milliseconds=millis(self.timeout))
        pending = {request.id: request for request in requests}
        decisions = {}
        renewal = await self._next_renewal(name)
        while pending and not self.steps.stopped:
            winner, signal = await self._wait(name, deadline, renewal)
            decided = []
            if winner == "stop":
                self.steps.stopped = True
            elif winner == "renewal":
                await publish(self.steps, f"{name}/renew", [])
                renewal = await self._next_renewal(name)
            elif winner == "deadline":
                decided = [_decision(one, False, None, TIMEOUT_REASON) for one in pending.values()]
            elif signal is not None:
                decided = _decisions_in(signal, pending)
            for decision in decided:
                del pending[decision.id]
                decisions[decision.id] = decision
                await self._record(f"{name}/decision:{segment(decision.id)}", decision)
        return decisions

    async def _next_renewal(self, name: str) -> datetime | None:
        if self.steps.stream is None:
            return None
        return await self.steps.wf.now(self.steps.unique(f"{name}/written")) + RENEWAL_INTERVAL

    async def _wait(
        self, name: str, deadline: datetime | None, renewal: datetime | None
    ) -> tuple[str, Received[Any] | None]:
        """Waits for a signal or one of the times."""
        branches: dict[str, Callable[[Workflow], Awaitable[Received[Any] | None]]] = {
            "stop": lambda wf: _receive(wf, self.stop_signal),
            "decision": lambda wf: _receive(wf, self.approval_signal),
        }
        if deadline is not None:
            branches["deadline"] = lambda wf: wf.sleep_until("time", deadline)
        if renewal is not None:
            branches["renewal"] = lambda wf: wf.sleep_until("time", renewal)
        return await self.steps.wf.race(self.steps.unique(f"{name}/wait"), **branches)

    async def _discard_early_signals(self, name: str) -> None:
        """The sender of such a signal has guessed an id, and has not seen the arguments."""
        while True:
            wf = self.steps.wf.scope(self.steps.unique(f"{name}/early"))
            with contextlib.suppress(PayloadError):
                if await wf.signal(self.approval_signal, timeout=0) is None:
                    return

    def _new_id(self, call: ToolCallPart) -> str:
        """A repeated approval of an earlier request must not apply to a new one."""
        key = unused_id(self.steps.transcript.id_of(call.tool_call_id), self._ids)
        self._ids.add(key)
        return key

    async def _record(self, name: str, decision: ApprovalDecision) -> None:
        self.decisions.append(decision)
        if self.on_decision is not None:
            await self.on_decision(self.steps.wf.scope(name), decision)
        await publish(self.steps, name, [{"type": "approval", **asdict(decision)}])


async def _receive(wf: Workflow, signal: Signal[Any]) -> Received[Any] | None:
    """Returns None for a signal whose value is not JSON."""
    try:
        return await wf.signal(signal)
    except PayloadError:
        return None


def _decisions_in(
    signal: Received[Any], pending: dict[str, ApprovalRequest]
) -> list[ApprovalDecision]:
    match signal.value:
        case {"id": str(key), "approved": bool(approved), **rest} if key in pending:
            reason = rest.get("reason")
            if reason is None or isinstance(reason, str):
                return [_decision(pending[key], approved, signal.sender, reason)]
    return []


def _decision(
    request: ApprovalRequest, approved: bool, approver: str | None, reason: str | None
) -> ApprovalDecision:
    return ApprovalDecision(request.id, request.name, request.arguments, approved, approver, reason)
