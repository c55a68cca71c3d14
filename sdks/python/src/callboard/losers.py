"""Follows the waits for signals whose tasks have lost a race of asyncio, and were not cancelled.

Such a wait cannot be paused: the function may call `done()` at any time, and needs the answer at
once. The wait therefore takes its signal, and the run gets a warning if nothing reads it.
"""

import asyncio
from collections.abc import Generator, Iterable
from typing import Any

from .stablesets import NumberedTask

#: The owner of the callback of `as_completed`.
_AS_COMPLETED = "_AsCompletedIterator."


class BranchTask(NumberedTask):
    """A task of a workflow function, which notices when the function reads it."""

    #: Identifies the race that the task has lost, until the function reads the task again.
    lost_race: object = None
    #: True if the function has deliberately left an operation's error to `as_completed`.
    is_collected = False
    #: True once the node has stopped one of the task's operations.
    is_stopped = False
    has_postponed_cancel = False
    #: True once the function has passed the task to `asyncio.shield`.
    has_native_shield = False
    _is_read = False
    _is_read_by_function = False

    def __init__(self, number: int, work: Any, **options: Any) -> None:
        # With `eager_start`, the task already runs inside the constructor of its base class.
        self.creator: BranchTask | None = current_branch()
        super().__init__(number, work, **options)

    def __await__(self) -> Generator[Any, None, Any]:
        self.lost_race = None
        self._mark_read()
        return super().__await__()

    def add_done_callback(self, callback: Any, /, **options: Any) -> None:
        """Counts as a read, except in `as_completed`, whose loop can end at any time."""
        is_race = getattr(callback, "__qualname__", "").startswith(_AS_COMPLETED)
        self.lost_race = callback if is_race else None
        self.is_collected |= is_race
        super().add_done_callback(callback, **options)

    def done(self) -> bool:
        """Counts as a read once the task has ended."""
        if is_done := super().done():
            self.lost_race = None
        return is_done

    def result(self) -> Any:
        """Counts as a read."""
        self.lost_race = None
        self._mark_read()
        return super().result()

    def exception(self) -> BaseException | None:
        """Counts as a read of the exception."""
        self._mark_read()
        return super().exception()

    def unread_exception(self) -> BaseException | None:
        """Returns the exception if nothing has read it. asyncio still logs it."""
        return None if self._is_read else self._exception

    def allow_pending(self) -> None:
        """Keeps asyncio from logging an error if the task never ends, as after a suspension."""
        self._log_destroy_pending = False

    def has_failed(self) -> bool:
        """Returns whether the task has raised an exception, without reading it."""
        return self._exception is not None

    def seen_exception(self) -> BaseException | None:
        """Returns the exception if the function's own task has read it."""
        return self._exception if self._is_read_by_function else None

    def has_unread_result(self) -> bool:
        """Returns whether the task has lost, and has returned a value that nothing has read."""
        if self.lost_race is None or not super().done() or self.cancelled() or self._exception:
            return False
        return super().result() is not None

    def _mark_read(self) -> None:
        self._is_read = True
        reader = asyncio.current_task(self.get_loop())
        self._is_read_by_function |= isinstance(reader, BranchTask) and reader.creator is None


def current_branch() -> BranchTask | None:
    """Returns the running task, if a workflow function has created it."""
    task = asyncio.current_task()
    return task if isinstance(task, BranchTask) else None


def mark_lost(futures: Iterable[object], race: object) -> None:
    """Marks the tasks that a race has left pending, also inside a `gather`."""
    for future in futures:
        if isinstance(future, BranchTask) and not future.done():
            future.lost_race = race
        mark_lost(getattr(future, "_children", ()), race)


class SignalWaits:
    """The waits for signals of one execution."""

    def __init__(self) -> None:
        #: The signal and the task of each pending wait, by the operation's name.
        self._pending: dict[str, tuple[str, BranchTask | None]] = {}
        #: The signal and the operation's name for each task that received one after it had lost.
        self._taken: dict[BranchTask, tuple[str, str]] = {}

    def is_awaited(self, signal: str) -> bool:
        """Returns whether a wait for this signal is pending."""
        return any(awaited == signal for awaited, _ in self._pending.values())

    def begin(self, name: str, signal: str) -> bool:
        """Adds a wait of the running task. Returns whether it may follow a loser."""
        earlier = [task for awaited, task in self._pending.values() if awaited == signal]
        self._pending[name] = (signal, current_branch())
        own = _lost_races(current_branch())
        return any(_lost_races(task) - own for task in earlier)

    def end(self, name: str, has_received: bool) -> None:
        """Removes a wait."""
        signal, task = self._pending.pop(name, ("", None))
        if has_received and task is not None and task.lost_race is not None:
            self._taken[task] = (signal, name)

    def describe_unread(self, signal: str = "") -> str | None:
        """Describes a signal with this name, or with any name, that only a loser has."""
        self._taken = {task: wait for task, wait in self._taken.items() if task.lost_race}
        own = _lost_races(current_branch()) if self._taken else set()
        for task, (taken, name) in self._taken.items():
            if signal in ("", taken) and task.lost_race not in own and task.has_unread_result():
                return (
                    f"the wait {name!r} has taken a signal {taken!r} after its task had lost a "
                    "race of asyncio, and the function has not read that task. Cancel the losers, "
                    "wait for the same task again, or use wf.race"
                )
        return None


def _lost_races(task: BranchTask | None) -> set[object]:
    races = set()
    while task is not None:
        races.add(task.lost_race)
        task = task.creator
    return races - {None}
