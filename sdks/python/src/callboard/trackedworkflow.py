"""The handle that a workflow function receives, which records the operations that it creates."""

import functools
import inspect
from typing import Any

from .workflows import Workflow


class TrackedWorkflow(Workflow):
    """A subclass, so that `Workflow` keeps plain async methods for `create_autospec`."""

    __slots__ = ()


class _TrackedMethod(functools.partial[Any]):
    """Unlike a plain wrapper, a partial of an async function counts as an async function."""

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        operation = self.func(*arguments, **options)
        handle, name, *_ = (*arguments, options.get("name"))
        # The argument of a restart is an input, which callers must not see in a warning.
        is_named = isinstance(name, str) and self.func is not Workflow.restart
        handle._execution.unawaited.add(operation, name if is_named else "")
        return operation


for _name, _method in inspect.getmembers(Workflow, inspect.iscoroutinefunction):
    if not _name.startswith("_"):
        setattr(TrackedWorkflow, _name, functools.wraps(_method)(_TrackedMethod(_method)))
