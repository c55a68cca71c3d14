"""Runs agents of Pydantic AI as workflows. Install it with `pip install 'callboard[pydantic-ai]'`.

Give the agent the capability `CallboardDurability`, and call `run_agent` in a workflow.
"""

from .agentrun import AgentReply, run_agent
from .approvals import ApprovalDecision, ApprovalRequest, approval, stop
from .durability import CallboardDurability, idempotency_key

__all__ = [
    "AgentReply",
    "ApprovalDecision",
    "ApprovalRequest",
    "CallboardDurability",
    "approval",
    "idempotency_key",
    "run_agent",
    "stop",
]
