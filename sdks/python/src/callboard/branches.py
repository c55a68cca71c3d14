"""Schedules the tasks of a workflow function, so that a replay runs them in the same order.

A replay receives in one batch what the first execution received hours apart. The scheduler
therefore hands over one event, and runs the function's callbacks until none is left.
"""

import asyncio
import contextvars
import functools
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from . import foreignwaits, skippedcleanups
from .codemonitor import RUNNING, Monitor
from .falsesignals import FalseSignals
from .foreignwaits import TOLERATED, ForeignWait
from .losers import BranchTask, current_branch, mark_lost
from .ownobjects import OwnObjects
from .racebranches import ENCLOSING
from .receivers import Receivers, find_shared_roots
from .stablesets import NumberedFuture
from .unawaited import UnawaitedOperations
from .workflowfailure import describe_unread, describe_unread_failure

#: The scheduler of the current task. It is unset in the body of a step.
OWNER: contextvars.ContextVar[Branches | None] = contextvars.ContextVar(
    "callboard_branches", default=None
)
#: The foreign wait that has won a race against operations, in this task or in its creator.
RACED: contextvars.ContextVar[str] = contextvars.ContextVar("callboard_raced", default="")

#: How many rounds of callbacks run before the host's other work gets a turn.
ROUNDS_PER_SLICE = 64
#: After this many rounds without an event, a task counts as polling, and holds back no outcome.
ROUNDS_MAX = 10_000
#: How long outcomes wait for the function's threads. A thread that ends within this time precedes
#: the next outcome in every execution.
THREAD_SECONDS_MAX = 1.0

_Callback = tuple[asyncio.Handle, contextvars.Context]


class Observer(Protocol):
    """The execution, as its scheduler sees it."""

    def has_pending_operations(self) -> bool:
        """Returns whether the function waits for an outcome."""

    def warn(self, reason: str, message: str) -> None:
        """Sends the first warning of each kind."""


class Branches:
    """The tasks of one execution. `loophooks` passes their calls of the event loop to it."""

    def __init__(self, observer: Observer) -> None:
        #: True while a callback of the function runs, or an event is handed over.
        self.is_running = False
        #: The foreign wait to whose end the function is reacting, if operations were pending.
        self.foreign_cause = ""
        self.receivers = Receivers()
        self.own_objects = OwnObjects(find_shared_roots)
        self.unawaited = UnawaitedOperations()
        self.false_signals = FalseSignals()
        #: The errors of shielded operations that have ended the losers of `wf.race`.
        self.failed_cleanups: list[BaseException] = []
        self._observer: Observer | None = observer
        self._monitor: Monitor | None = Monitor(observer.warn, self.own_objects)
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.Context()
        self._ready: deque[_Callback] = deque()
        self._events: deque[Callable[[], object]] = deque()
        self._deferred: deque[asyncio.Future[None]] = deque()
        self._tasks: dict[BranchTask, None] = {}
        self._failed: list[BranchTask] = []
        self._timers: dict[object, tuple[asyncio.TimerHandle, ForeignWait]] = {}
        self._threads: dict[asyncio.Future[Any], ForeignWait] = {}
        #: The threads that hold back outcomes, each with the future that the function awaits.
        self._holding: deque[tuple[asyncio.Future[Any], asyncio.Future[Any]]] = deque()
        self._hold_until: float | None = None
        self._futures = 0
        self._rounds = 0
        self._is_race_decided = False
        self._is_scheduled = False

    @property
    def is_open(self) -> bool:
        """False once the execution has ended."""
        return self._observer is not None

    def put(self, event: Callable[[], object]) -> None:
        """Calls `event` when the function has reacted to all earlier events."""
        self._events.append(event)
        self._schedule()

    async def defer(self) -> None:
        """Returns when all other tasks wait, but before the next event."""
        self._deferred.append(asyncio.Future())
        self._schedule()
        await self._deferred[-1]

    def close(self) -> None:
        """Leaves the remaining tasks to the event loop. Queued callbacks still run."""
        self._observer = None
        self._monitor = None
        self.own_objects.clear()
        self.unawaited.clear()
        for task in self._tasks:
            task.allow_pending()
        self._tasks.clear()
        self._failed.clear()
        self.failed_cleanups.clear()
        self._schedule()

    def foreign_wait(self) -> ForeignWait | None:
        """Returns a pending wait that is not an operation, preferably a certain one."""
        waits = [wait for timer, wait in self._timers.values() if not timer.cancelled()]
        waits += self._threads.values()
        waits += filter(None, map(foreignwaits.external_wait, self._tasks))
        if not waits and self._observer and not self._observer.has_pending_operations():
            waits = [ForeignWait(foreignwaits.of_task(task)) for task in reversed(self._tasks)]
        return min(waits, key=lambda wait: wait.is_uncertain, default=None)

    def report_unawaited(self) -> None:
        """Warns of an operation without `await`, and of a bug in a task that nothing has joined."""
        self._warn("STEP_NOT_AWAITED", self.unawaited.describe_dropped())
        for task in (*self._failed, *self._tasks):
            if (error := task.unread_exception()) is not None:
                self._warn("UNREAD_EXCEPTION", describe_unread(error))

    def report_unread_value(self) -> None:
        """Warns of a signal with the value False that the function has not read."""
        self._warn("SIGNAL_VALUE_IGNORED", self.false_signals.describe_unread())

    def report_compared_signal(self) -> None:
        """Warns of a comparison that is never true."""
        finding = "the function compares the result of wf.signal with a plain value"
        self._warn("SIGNAL_VALUE_IGNORED", f"{finding}; compare its attribute `value`")

    def report_unread_failures(self) -> None:
        """Warns of an operation's error or an ActorError that the function ends without reading."""
        tasks = (*self._failed, *self._tasks)
        # The error of a shared task also ends the other tasks that await it.
        seen = {id(task.seen_exception()) for task in tasks}
        unread = [task.unread_exception() for task in tasks if not task.is_collected]
        for error in (*unread, *self.failed_cleanups):
            if error is not None and id(error) not in seen:
                self._warn("UNREAD_EXCEPTION", describe_unread_failure(error))

    def report_skipped_cleanups(self) -> None:
        """Warns of a task with a clean-up that the function leaves behind. Losers run theirs."""
        for task in self._tasks:
            has_lost = any(it.has_lost for it in task.get_context().get(ENCLOSING, ()))
            if not (has_lost or task.cancelling() or task is current_branch()):
                skippedcleanups.check_abandoned(task, self._warn)

    def report_changed_receivers(self) -> None:
        """Warns of a running step that has changed an object of the function."""
        self._warn("ARGUMENTS_CHANGED", self.receivers.describe_change())

    def begin_attempt(self, step: str) -> None:
        """Watches what an attempt changes, and warns if its variables have already changed."""
        self.receivers.begin_attempt(step)
        self._warn("ARGUMENTS_CHANGED", self.receivers.describe_stale(step))

    def end_race(self, losers: set[asyncio.Future[Any]], has_waited: bool) -> None:
        """Records that `asyncio.wait` returns to the running task while these are pending."""
        mark_lost(losers, race=object())
        # A library can race its own I/O, for example to connect to one of several addresses.
        if (
            has_waited
            and self.foreign_cause
            and not (race := foreignwaits.of_caller()).is_uncertain
        ):
            self.foreign_cause += f" in {race.description}"
            self._is_race_decided = True
            RACED.set(self.foreign_cause)

    def create_future(self) -> asyncio.Future[Any]:
        """Replaces the loop's method."""
        self._futures += 1
        return NumberedFuture(self._futures, self._loop)

    def create_task(self, work: Any, **options: Any) -> asyncio.Task[Any]:
        """Replaces the loop's method."""
        self._futures += 1
        task = BranchTask(self._futures, work, loop=self._loop, **options)
        self._tasks[task] = None
        task.add_done_callback(self._forget, context=self._context)
        return task

    def call_soon(self, callback: Any, args: Any, context: contextvars.Context) -> asyncio.Handle:
        """Replaces the loop's method."""
        handle = asyncio.Handle(callback, args, self._loop, context)
        if self.is_running:
            self._ready.append((handle, context))
            return handle
        description = foreignwaits.of_task(getattr(callback, "__self__", None))
        # A task that a thread starts, or a lock that another run releases, only gets a warning.
        may_block = bool(args) and OWNER.get() in (None, self)
        self.put(functools.partial(self._wake, (handle, context), description, may_block))
        return handle

    def start_timer(
        self, start: Any, callback: Any, args: Any, context: contextvars.Context
    ) -> asyncio.TimerHandle:
        """Starts a timer with `start`, which is `call_at` or `call_later` with its time."""
        key = object()
        wait = foreignwaits.of_caller()
        handle = asyncio.Handle(callback, args, self._loop, context)

        def expire() -> None:
            self._timers.pop(key, None)
            if not started.cancelled():
                self._wake((handle, context), wait.description)
                self._is_race_decided = foreignwaits.is_timeout(callback) and not wait.is_uncertain

        started: asyncio.TimerHandle = start(self.put, expire, context=self._context)
        self._forget_cancelled_timers()
        self._timers[key] = (started, wait)
        return started

    def await_thread(self, thread: asyncio.Future[Any]) -> asyncio.Future[Any]:
        """Returns the future through which the function receives the result of a thread."""
        result = self.create_future()
        wait = self._threads[thread] = foreignwaits.of_caller()
        context = contextvars.copy_context()
        self._holding.append((thread, result))
        if self._hold_until is None:
            self._hold_until = self._loop.time() + THREAD_SECONDS_MAX
        if not TOLERATED.get():
            self._warn_of_wait(wait.description)

        def ended(_: object) -> None:
            del self._threads[thread]
            if (thread, result) not in self._holding:
                handle = asyncio.Handle(_copy_outcome, (thread, result), self._loop, context)
                self.put(functools.partial(self._wake, (handle, context), wait.description))
            self._schedule()

        thread.add_done_callback(ended, context=self._context)
        result.add_done_callback(lambda _: thread.cancel(), context=self._context)
        self._loop.call_later(THREAD_SECONDS_MAX * 1.1, self._schedule, context=self._context)
        return result

    def _warn(self, reason: str, message: str | None) -> None:
        if self._observer is not None and message:
            self._observer.warn(reason, message)

    def _warn_of_wait(self, description: str) -> None:
        self._warn("FOREIGN_WAIT", f"the function waits for {description}; {foreignwaits.ADVICE}")

    def _forget(self, task: BranchTask) -> None:
        self._tasks.pop(task, None)
        if self.is_open and task.has_failed():
            self._failed.append(task)

    def _forget_cancelled_timers(self) -> None:
        """A loop with `wait_for` leaves one in each round."""
        while self._timers and next(reversed(self._timers.values()))[0].cancelled():
            self._timers.popitem()

    def _wake(self, callback: _Callback, description: str, may_block: bool = True) -> None:
        self._ready.append(callback)
        if self._observer is not None and not callback[1].get(TOLERATED):
            self._warn_of_wait(description)
            if may_block and self._observer.has_pending_operations():
                self.foreign_cause = description

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._run, context=self._context)

    def _run(self) -> None:
        self._is_scheduled = False
        self.report_changed_receivers()
        self.is_running = True
        try:
            for _ in range(ROUNDS_PER_SLICE):
                if self._rounds == ROUNDS_MAX:
                    self._warn_of_wait("a loop that polls with asyncio.sleep(0)")
                is_settled = not self._ready or self._rounds >= ROUNDS_MAX
                if is_settled and self._hand_over():
                    self._rounds = 0
                elif not self._ready:
                    return
                self._run_round()
            self._schedule()
        finally:
            self.is_running = False
            self.receivers.record()

    def _run_round(self) -> None:
        self._rounds += 1
        for _ in range(len(self._ready)):
            handle, context = self._ready.popleft()
            if handle.cancelled():
                continue
            if self._is_race_decided and self.foreign_cause:
                context.run(RACED.set, self.foreign_cause)
            RUNNING.monitor = self._monitor
            try:
                handle._run()
            finally:
                RUNNING.monitor = None

    def _hand_over(self) -> bool:
        """Hands over the next event. Returns False if there is none yet."""
        if self._deferred:
            if not (deferred := self._deferred.popleft()).done():
                deferred.set_result(None)
            return True
        self.foreign_cause = ""
        self._is_race_decided = False
        while self._holding:
            if self._holding[0][0] not in self._threads:
                _copy_outcome(*self._holding.popleft())
                return True
            if self.is_open and self._loop.time() < (self._hold_until or 0):
                return False
            self._holding.popleft()
        if not self._events:
            return False
        self._hold_until = None
        self._events.popleft()()
        return True


def _copy_outcome(source: asyncio.Future[Any], target: asyncio.Future[Any]) -> None:
    if source.cancelled() or target.done():
        target.cancel()
    elif (error := source.exception()) is not None:
        target.set_exception(error)
    else:
        target.set_result(source.result())


def outside() -> contextvars.Context:
    """Returns a copy of the current context whose tasks belong to no workflow function."""
    context = contextvars.copy_context()
    context.run(OWNER.set, None)
    return context
