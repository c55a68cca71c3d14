"""Lets a task finish its clean-up after the node has stopped it.

asyncio cancels each task of a TaskGroup once. In a cancelled run, each task gets an error instead,
and the first task that ends then makes the group cancel the others during their clean-up.
"""

import asyncio
from collections.abc import Callable

from .losers import current_branch
from .protocol.callboard.host.v1.workflow_pb2 import WorkflowRequest, WorkflowResponse
from .workflowfailure import STOPS

#: The operations that end by themselves. A wait could keep a cancelled task for ever.
_BOUNDED = ("step", "call", "tell")


def check_postponed(request: WorkflowRequest, warn: Callable[[str, str], None]) -> None:
    """Raises a cancellation that the running task has postponed, unless its clean-up continues."""
    task = current_branch()
    if task is None or not task.has_postponed_cancel or _is_cleanup(request):
        return
    task.has_postponed_cancel = False
    if request.shielded:
        warn(
            "STEP_NOT_AWAITED",
            f"the task was cancelled during its clean-up, so its shielded operation "
            f"{request.name!r} has not run; move that clean-up into the function, or use undo",
        )
    raise asyncio.CancelledError


async def await_outcome(
    request: WorkflowRequest,
    outcome: asyncio.Future[WorkflowResponse],
    may_postpone: Callable[[], bool],
) -> WorkflowResponse:
    """Waits for an outcome. A stopped task postpones its cancellation during a clean-up."""
    task = current_branch()
    while task is not None and task.is_stopped and _is_cleanup(request) and not outcome.done():
        try:
            await asyncio.shield(outcome)
        except asyncio.CancelledError:
            if not may_postpone():
                outcome.cancel()
                raise
            task.has_postponed_cancel = True
    response = await outcome
    if task is not None and response.error.reason in STOPS:
        task.is_stopped = True
    return response


def _is_cleanup(request: WorkflowRequest) -> bool:
    return request.shielded and request.WhichOneof("request") in _BOUNDED
