"""Handles the work of a losing branch of `wf.race` that the node does not stop.

The loser's task is not cancelled, because that would also cancel its shielded operations, and the
tasks that it shares with other branches.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from types import FrameType
from typing import Any, TypeVar

from . import foreignwaits
from .losers import BranchTask, current_branch
from .protocol.callboard.host.v1.workflow_pb2 import WorkflowRequest
from .workflowfailure import describe_unread, failed_operation

T = TypeVar("T")

#: The branches that contain the running code, the outermost first.
ENCLOSING: ContextVar[tuple[RaceBranch, ...]] = ContextVar("callboard_race", default=())

_PRIMITIVES = ("asyncio.locks", "asyncio.queues")


class RaceBranch:
    """One branch, whose operations have the prefix `SCOPE/`."""

    def __init__(self, scope: str, warn: Callable[[str, str], None]) -> None:
        self._scope = scope
        self._warn = warn
        self.has_lost = False
        self._task: BranchTask | None = None
        #: The task's latest future of asyncio, with the module that has created it.
        self._wait: tuple[asyncio.Future[Any], str] | None = None
        self._has_cancelled_wait = False
        #: The task's latest operation, if that waits for a signal.
        self._signal: tuple[str, asyncio.Future[Any]] | None = None
        self._outer_operations: dict[str, asyncio.Future[Any]] = {}
        self._shielded_operations: set[str] = set()
        #: Becomes the execution's list when the branch loses.
        self._failed_cleanups: list[BaseException] = []
        #: The reason and the message of a warning that is due if the branch loses.
        self._problem: tuple[str, str] | None = None

    async def run(self, start: Callable[[], Awaitable[T]]) -> T:
        """Runs the branch's code. It needs its own task."""
        ENCLOSING.set((*ENCLOSING.get(), self))
        self._task = current_branch()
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

    def add_future(self, future: asyncio.Future[Any], creator: FrameType) -> None:
        """Adds a future. The wait for a lock, an event or a queue ends if the branch loses."""
        # A task that the branch has started may serve other branches too.
        if self._task is None or current_branch() is not self._task:
            return
        self._wait = (future, foreignwaits.module_of(creator))
        # A loser that knows of its stop may need a lock for its clean-up.
        is_cleaning_up = self._has_cancelled_wait or self._task.is_stopped
        if self.has_lost and (not is_cleaning_up or creator.f_code is asyncio.Queue.get.__code__):
            self._cancel_wait()

    def add_operation(self, request: WorkflowRequest, outcome: asyncio.Future[Any]) -> None:
        """Adds an operation that the branch's code has requested."""
        name = request.name
        is_shielded = request.shielded
        if current_branch() is self._task:
            self._signal = (name, outcome) if request.HasField("signal") else None
        if is_shielded:
            self._shielded_operations.add(name)
        if is_shielded or name.startswith(f"{self._scope}/") or name == "":
            return
        self._outer_operations[name] = outcome
        if self.has_lost:
            self._warn_of_operation(name)

    def lose(self, failed_cleanups: list[BaseException]) -> None:
        """Records that another branch has won. The list receives a shielded operation's error."""
        failed_cleanups += self._failed_cleanups
        self._failed_cleanups = failed_cleanups
        self.has_lost = True
        if not self._cancel_wait():
            self._stop_after_shared_future()
        if self._problem is not None:
            self._warn(*self._problem)
        for name, outcome in self._outer_operations.items():
            if not outcome.done():
                self._warn_of_operation(name)

    def _cancel_wait(self) -> bool:
        if self._wait is None or self._wait[1] not in _PRIMITIVES or not self._wait[0].cancel():
            return False
        self._has_cancelled_wait = True
        self._check_signal()
        return True

    def _stop_after_shared_future(self) -> None:
        """Makes a task that awaits a future of another branch end when that future does."""
        task = self._task
        frames = foreignwaits.task_frames(task)
        awaited = getattr(task, "_fut_waiter", None)
        if task is None or awaited is None or not frames or foreignwaits.is_library(frames[-1]):
            return
        # `gather`, `shield` and the branch's own tasks end with their operations.
        is_shield = self._wait is not None and self._wait == (awaited, "asyncio.tasks")
        if is_shield or hasattr(awaited, "_children") or _was_created_by(awaited, task):
            return
        # A task postpones its cancellation if its future refuses to be cancelled.
        awaited.cancel = lambda *_, **__: False
        try:
            task.cancel()
        finally:
            del awaited.cancel
        self._check_signal()

    def _check_signal(self) -> None:
        if self._signal is None or not (outcome := self._signal[1]).done() or outcome.cancelled():
            return
        if outcome.result().HasField("value"):
            self._warn(
                "STEP_NOT_AWAITED",
                f"a branch has received the signal {self._signal[0]!r}, and has lost its race "
                "during its next wait; if the signal's work must finish, do it after the race",
            )

    def _warn_if_lost(self, reason: str, message: str) -> None:
        self._problem = (reason, message)
        if self.has_lost:
            self._warn(reason, message)

    def _warn_of_operation(self, name: str) -> None:
        self._warn(
            "OUTER_HANDLE",
            f"the operation {name!r} continues although its branch {self._scope!r} has lost a "
            "race; use the handle that the branch receives",
        )


def _was_created_by(future: object, task: BranchTask) -> bool:
    while isinstance(future, BranchTask) and future is not task:
        future = future.creator
    return future is task
