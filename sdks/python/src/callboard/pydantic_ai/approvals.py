"""Waits for people to approve or deny tool calls."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime, timedelta
from typing import Any

from pydantic_ai.messages import ToolCallPart
from pydantic_ai.tools import DeferredToolResults, ToolDenied

from ..errors import PayloadError
from ..times import millis
from ..workflowdef import Duration, Signal
from ..workflows import Workflow
from .calls import describe_call, write_event
from .steps import Json, Steps, segment

#: The signal `{"id": ID, "approved": BOOLEAN, "reason"?: TEXT}`. It has no value type, because a
#: value that cannot be decoded would block the run.
approval: Signal[Any] = Signal("approval")

TIMEOUT_REASON = "Nobody approved the call in time."


@dataclass(frozen=True)
class ApprovalRequest:
    """A tool call that waits for approval."""

    #: The tool call's id. If the model repeats an id, the later requests get `#2` and so on.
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
    timeout: Duration | None
    on_request: OnRequest | None
    on_decision: OnDecision | None
    decisions: list[ApprovalDecision] = field(default_factory=list)
    _ids: set[str] = field(default_factory=set)

    async def decide(self, prefix: str, calls: Sequence[ToolCallPart]) -> DeferredToolResults:
        """Waits until each call is approved or denied."""
        name = self.steps.unique(f"{prefix}/approval")
        wf = self.steps.wf.scope(name)
        pending = {}
        for call in calls:
            request = ApprovalRequest(**describe_call(call) | {"id": self._new_id(call)})
            pending[request.id] = (request, call)
        requests = [request for request, _ in pending.values()]
        await self._discard_early_signals(name)
        await self._write(f"{name}/request", "approval_request", requests)
        if self.on_request is not None:
            for request in requests:
                await self.on_request(wf.scope(f"request:{segment(request.id)}"), request)
        deadline = None
        if self.timeout is not None:
            deadline = await wf.now("since") + timedelta(milliseconds=millis(self.timeout))
        results = DeferredToolResults()
        while pending:
            waiting = {key: request for key, (request, _) in pending.items()}
            wait = self.steps.wf.scope(self.steps.unique(f"{name}/wait"))
            for decision in await _receive(wait, waiting, deadline):
                _, call = pending.pop(decision.id)
                denial = ToolDenied(decision.reason) if decision.reason else ToolDenied()
                results.approvals[call.tool_call_id] = decision.approved or denial
                await self._record(f"{name}/decision:{segment(decision.id)}", decision)
        return results

    async def _discard_early_signals(self, name: str) -> None:
        """The sender of such a signal has guessed an id, and has not seen the arguments."""
        while True:
            wf = self.steps.wf.scope(self.steps.unique(f"{name}/early"))
            with contextlib.suppress(PayloadError):
                if await wf.signal(approval, timeout=0) is None:
                    return

    def _new_id(self, call: ToolCallPart) -> str:
        """A repeated approval of an earlier call must not apply to a new call with its id."""
        candidate = call.tool_call_id
        number = 1
        while candidate in self._ids:
            number += 1
            candidate = f"{call.tool_call_id}#{number}"
        self._ids.add(candidate)
        return candidate

    async def _record(self, name: str, decision: ApprovalDecision) -> None:
        self.decisions.append(decision)
        if self.on_decision is not None:
            await self.on_decision(self.steps.wf.scope(name), decision)
        await self._write(name, "approval", [decision])

    async def _write(self, name: str, kind: str, items: Sequence[ApprovalRequest]) -> None:
        async def write() -> Json:
            writer = self.steps.writer()
            assert writer is not None, "a run without a stream has no such step"
            async with writer as out:
                for item in items:
                    await write_event(out, {"type": kind, **asdict(item)})
            return {"stopped": out.stopped}

        if self.steps.stream is not None:
            await self.steps.run(name, write, {})


async def _receive(
    wf: Workflow, waiting: dict[str, ApprovalRequest], deadline: datetime | None
) -> list[ApprovalDecision]:
    """Waits for one signal, and returns the decisions that it or the timeout brings."""
    try:
        if deadline is None:
            signal = await wf.signal(approval)
        elif received := await wf.signal(approval, timeout=deadline - await wf.now("now")):
            signal = received
        else:
            return [_decision(one, False, None, TIMEOUT_REASON) for one in waiting.values()]
    except PayloadError:
        return []
    match signal.value:
        case {"id": str(key), "approved": bool(approved), **rest} if key in waiting:
            reason = rest.get("reason")
            if reason is None or isinstance(reason, str):
                return [_decision(waiting[key], approved, signal.sender, reason)]
    return []


def _decision(
    request: ApprovalRequest, approved: bool, approver: str | None, reason: str | None
) -> ApprovalDecision:
    return ApprovalDecision(request.id, request.name, request.arguments, approved, approver, reason)
