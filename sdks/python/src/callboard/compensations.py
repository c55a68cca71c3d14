"""The compensations of one execution.

A function can reassign a variable that an `undo` has captured, as a loop does. That gives only a
warning, because an `undo` may read the new value on purpose.
"""

import contextlib
from collections.abc import Callable
from contextvars import Context
from types import CellType
from typing import NamedTuple

from .branches import outside
from .captured import cells_of
from .protocol.callboard.host.v1.workflow_pb2 import UndoOperation, WorkflowRequest
from .workflowstep import StepBody

#: The request of a compensation, and its body if it is a step.
_Prepared = tuple[WorkflowRequest, StepBody | None]
_Prepare = Callable[[UndoOperation], _Prepared]


class _Capture(NamedTuple):
    operation: str
    variable: str
    cell: CellType
    value: object


class Compensations:
    """The `undo` of each operation that the function has requested."""

    def __init__(self, warn: Callable[[str, str], None]) -> None:
        self._warn = warn
        self._undos: dict[str, tuple[object, _Prepare, Context]] = {}
        #: The first capture of each variable, by the id of its cell.
        self._captures: dict[int, _Capture] = {}

    def add(self, operation: str, undo: object, prepare: _Prepare) -> None:
        """Records the application's `undo`, and the function that wraps it."""
        self._undos[operation] = (undo, prepare, outside())
        self._check_variables(undo)
        for variable, cell in cells_of(undo).items():
            # The function may assign the variable later, or replace a placeholder.
            with contextlib.suppress(ValueError):
                if (value := cell.cell_contents) is not None:
                    self._captures.setdefault(id(cell), _Capture(operation, variable, cell, value))

    def prepare(self, order: UndoOperation) -> tuple[_Prepared, Context]:
        """Returns a compensation, and the context in which its operation was requested."""
        undo, prepare, context = self._undos[order.of]
        self._check_variables(undo)
        return context.run(prepare, order), context.copy()

    def clear(self) -> None:
        """Releases the objects of the function."""
        self._undos.clear()
        self._captures.clear()

    def _check_variables(self, undo: object) -> None:
        for cell in cells_of(undo).values():
            capture = self._captures.get(id(cell))
            if capture is not None and _is_reassigned(capture):
                self._warn(
                    "ARGUMENTS_CHANGED",
                    f"the undo of {capture.operation!r} reads the variable {capture.variable!r}, "
                    "which has changed since the function requested that operation; bind the "
                    "value with functools.partial, or return it from the operation",
                )


def _is_reassigned(capture: _Capture) -> bool:
    try:
        current = capture.cell.cell_contents
        return current is not capture.value and bool(current != capture.value)
    except Exception:  # The variable was deleted, or its value compares item by item.
        return True
