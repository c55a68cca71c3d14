"""Decides whether the exception of a workflow function fails its run or blocks it."""

from __future__ import annotations

import builtins
from typing import Any

from . import errorclasses
from .errors import CallError
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .protocol.callboard.host.v1.host_pb2 import TurnResult
from .stacktraces import stack_trace
from .workflowstep import describe_exception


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


def _main_cause(error: BaseException) -> BaseException:
    """Unwraps the errors of a TaskGroup. A bug takes precedence, so that it blocks the run."""
    if not isinstance(error, getattr(builtins, "BaseExceptionGroup", ())):
        return error
    group: Any = error
    causes = [_main_cause(one) for one in group.exceptions]
    return next((one for one in causes if not isinstance(one, CallError)), causes[0])
