"""Decides whether the exception of a workflow function fails its run or blocks it."""

import traceback
from typing import Any

from . import errorclasses, foreignwaits
from .errors import CallError
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.host.v1.host_pb2 import TurnResult
from .stacktraces import stack_trace
from .workflowstep import describe_exception

STOPS = ("OPERATION_STOPPED", "RUN_CANCELLED")


def describe_failure(error: BaseException) -> tuple[pb.WorkflowFinish, TurnResult]:
    """Returns the request `finish` and the turn's result."""
    finish = pb.WorkflowFinish()
    cause = _main_cause(error)
    if isinstance(cause, CallError):
        cause.fill(finish.failure)
        finish.error_class = errorclasses.describe(cause)
        return finish, TurnResult(error=finish.failure)
    describe_exception(cause).fill(finish.exception)
    finish.stack_trace = stack_trace(error)
    return finish, TurnResult(error=finish.exception, stack_trace=finish.stack_trace)


def describe_unread(error: BaseException) -> str | None:
    """Describes a bug in a branch that nothing joins. Callers see this, so it omits the message."""
    cause = _main_cause(error)
    if isinstance(cause, CallError):
        return None
    place = foreignwaits.place_of(list(traceback.walk_tb(cause.__traceback__)))
    return (
        f"a branch has raised {type(cause).__name__}{place}, and the function has not read that "
        "exception; correct the code, or await the branch"
    )


def describe_unread_failure(error: BaseException) -> str | None:
    """Like `describe_unread`, for an operation's error or an ActorError, unless it is a stop."""
    cause = _main_cause(error)
    if not isinstance(cause, CallError) or _is_stop(cause) or _is_stop(cause.__cause__):
        return None
    operation = failed_operation(cause)
    subject = f"the operation {operation!r}" if operation else "a branch"
    return (
        f"{subject} has failed with {cause.reason or 'an error'}, and the function has not read "
        "that error; await the branch, or handle the error inside it"
    )


def failed_operation(error: BaseException) -> str:
    """Returns the name of the operation that has raised the error, or an empty string."""
    cause = _main_cause(error)
    return cause.metadata.get("operation", "") if isinstance(cause, CallError) else ""


def _is_stop(error: BaseException | None) -> bool:
    return isinstance(error, CallError) and error.reason in STOPS


def _main_cause(error: BaseException) -> BaseException:
    """Unwraps the errors of a TaskGroup. A bug takes precedence, so that it blocks the run."""
    if isinstance(error, CallError) or not isinstance(error, BaseExceptionGroup):
        return error
    group: Any = error
    causes = [_main_cause(one) for one in group.exceptions]
    return next((one for one in causes if not isinstance(one, CallError)), causes[0])
