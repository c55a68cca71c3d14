"""Handles the work of a losing branch of `wf.race` that the node does not stop.

The loser's task is not cancelled, because that would also cancel its shielded operations, and the
tasks that it shares with other branches.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any, TypeVar

from .workflowfailure import describe_unread, failed_operation

T = TypeVar("T")

#: The branches that contain the running code, the outermost first.
ENCLOSING: ContextVar[tuple[RaceBranch, ...]] = ContextVar("callboard_race", default=())


class RaceBranch:
    """One branch, whose operations have the prefix `SCOPE/`."""

    def __init__(self, scope: str, warn: Callable[[str, str], None]) -> None:
        self._scope = scope
        self._warn = warn
        self._has_lost = False
        self._task: asyncio.Task[Any] | None = None
        self._queue_waits: list[asyncio.Future[Any]] = []
        self._outer_operations: dict[str, asyncio.Future[Any]] = {}
        self._shielded_operations: set[str] = set()
        #: Becomes the execution's list when the branch loses.
        self._failed_cleanups: list[BaseException] = []
        #: The reason and the message of a warning that is due if the branch loses.
        self._problem: tuple[str, str] | None = None

    async def run(self, start: Callable[[], Awaitable[T]]) -> T:
        """Runs the branch's code. It needs its own task."""
        ENCLOSING.set((*ENCLOSING.get(), self))
        self._task = asyncio.current_task()
        try:
            work = start()
            value = await work
        except Exception as error:
            is_stop = getattr(error.__cause__, "reason", "") == "OPERATION_STOPPED"
            if not is_stop and (message := describe_unread(error)):
                self._warn_if_lost("UNREAD_EXCEPTION", message)
            if failed_operation(error) in self._shielded_operations:
                self._failed_cleanups.append(error)
            raise
        if getattr(work, "cr_code", None) is asyncio.Queue.get.__code__:
            self._warn_if_lost(
                "OVERLAPPING_WAITS",
                f"the branch {self._scope!r} has taken an item from a queue, and has then lost its "
                "race; wait for an asyncio.Event in the branch, and take the item after the race",
            )
        return value

    def add_queue_wait(self, wait: asyncio.Future[Any]) -> None:
        """Adds a wait of `asyncio.Queue.get`, which is cancelled if the branch loses."""
        # A task that the branch has started may serve other branches too.
        if asyncio.current_task() is not self._task:
            return
        self._queue_waits = [*(one for one in self._queue_waits if not one.done()), wait]
        if self._has_lost:
            wait.cancel()

    def add_operation(self, name: str, outcome: asyncio.Future[Any], is_shielded: bool) -> None:
        """Adds an operation that the branch's code has requested."""
        if is_shielded:
            self._shielded_operations.add(name)
        if is_shielded or name.startswith(f"{self._scope}/") or name == "":
            return
        self._outer_operations[name] = outcome
        if self._has_lost:
            self._warn_of_operation(name)

    def lose(self, failed_cleanups: list[BaseException]) -> None:
        """Records that another branch has won. The list receives a shielded operation's error."""
        failed_cleanups += self._failed_cleanups
        self._failed_cleanups = failed_cleanups
        self._has_lost = True
        for wait in self._queue_waits:
            wait.cancel()
        if self._problem is not None:
            self._warn(*self._problem)
        for name, outcome in self._outer_operations.items():
            if not outcome.done():
                self._warn_of_operation(name)

    def _warn_if_lost(self, reason: str, message: str) -> None:
        self._problem = (reason, message)
        if self._has_lost:
            self._warn(reason, message)

    def _warn_of_operation(self, name: str) -> None:
        self._warn(
            "OUTER_HANDLE",
            f"the operation {name!r} continues although its branch {self._scope!r} has lost a "
            "race; use the handle that the branch receives",
        )
