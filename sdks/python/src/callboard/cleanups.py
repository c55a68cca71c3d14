"""Lets a task finish its clean-up after the node has stopped it.

asyncio cancels each task of a TaskGroup once. In a cancelled run, each task gets an error instead,
and the first task that ends then makes the group cancel the others during their clean-up.
"""

import asyncio
import sys
from collections.abc import Callable
from types import FrameType

from . import skippedcleanups
from .errors import CallError
from .losers import BranchTask, current_branch
from .protocol.callboard.host.v1.workflow_pb2 import WorkflowRequest, WorkflowResponse
from .workflowfailure import STOPS

#: The operations that end by themselves. A wait could keep a cancelled task for ever.
_BOUNDED = ("step", "call", "tell")
#: The longest sleep of a clean-up for which the node delays the end of a run.
_SLEEP_MAX_MS = 60_000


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


def on_future(creator: FrameType) -> None:
    """Notes a task that the function has passed to `asyncio.shield`."""
    if creator.f_code is asyncio.shield.__code__:
        task = creator.f_locals.get("inner")
        if isinstance(task, BranchTask):
            task.has_native_shield = True


def check_stopped(
    request: WorkflowRequest, response: WorkflowResponse, warn: Callable[[str, str], None]
) -> None:
    """Warns if the node has stopped a clean-up that asyncio alone would have let finish."""
    reason = response.error.reason
    if reason not in STOPS or request.shielded:
        return
    kind = request.WhichOneof("request")
    handled = sys.exception()
    is_cleanup = isinstance(handled, CallError) and handled.reason in STOPS
    task = current_branch()
    if kind in _BOUNDED and (is_cleanup or (task is not None and task.has_native_shield)):
        warn(
            "STEP_NOT_AWAITED",
            f"the {kind} {request.name!r} was stopped, although it is a clean-up or is in "
            "asyncio.shield; request it with wf.shielded() to protect it from the run's "
            "cancellation and from a lost race",
        )
    elif reason == "RUN_CANCELLED":
        skippedcleanups.check_cancellation(warn)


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
    kind = request.WhichOneof("request")
    is_short_sleep = (
        kind == "sleep"
        and not request.sleep.until_ms
        and request.sleep.duration_ms <= _SLEEP_MAX_MS
    )
    return request.shielded and (kind in _BOUNDED or is_short_sleep)
