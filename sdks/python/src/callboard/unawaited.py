"""Notices an operation that lacks its `await`. It never starts, so the node cannot report it."""

import inspect
import weakref
from types import CoroutineType
from typing import Any


class UnawaitedOperations:
    """The coroutines of one execution's operations, until they are known to have started."""

    def __init__(self) -> None:
        self._created: list[tuple[CoroutineType[Any, Any, Any], str]] = []

    def add(self, operation: CoroutineType[Any, Any, Any], name: str) -> None:
        """Adds a coroutine that a handle has returned. A restart has an empty name."""
        self._created.append((operation, name))

    def clear(self) -> None:
        """Releases all coroutines."""
        self._created.clear()

    def describe_dropped(self) -> str | None:
        """Describes the first operation that has not started, and that nothing refers to."""
        unstarted = [
            (weakref.ref(operation), operation.__name__, name)
            for operation, name in self._created
            if inspect.getcoroutinestate(operation) == inspect.CORO_CREATED
        ]
        # Only the coroutines that the function can still await survive this.
        self.clear()
        message = None
        for reference, method, name in unstarted:
            if (kept := reference()) is not None:
                self.add(kept, name)
            elif message is None:
                call = f"wf.{method}({name!r})" if name else f"wf.{method}()"
                message = f"{call} was never awaited, so it has not run; write `await` before it"
        return message
