"""The thread pool for plain (not async) actions."""

import asyncio
import contextlib
import contextvars
import functools
import os
import sys
import time
from collections import deque
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar

T = TypeVar("T")

#: The default number of plain actions that run at a time.
THREADS = min(32, (os.cpu_count() or 1) + 4)
#: The concurrency limit while actions are CPU-bound. They share the GIL with the event loop, so
#: more threads would be no faster and would delay incoming frames.
BUSY_THREADS = 2
#: How late an event loop timer may fire. A longer delay indicates CPU-bound threads.
LATE_SECONDS = 0.001
#: The period over which CPU time is measured.
WINDOW_SECONDS = 0.1
#: The total thread limit, including threads that are waiting for another actor.
THREADS_MAX = 1024

#: Python's default thread switch interval, and the shorter one that a host sets. With the default,
#: the event loop would wait so long behind busy threads that nodes would time out.
PYTHON_SWITCH_SECONDS = 0.005
SWITCH_SECONDS = 0.0005


class Threads:
    """A thread pool with a limited number of permits to run. Belongs to one event loop."""

    def __init__(self, permits: int | None) -> None:
        self._permits = asyncio.Semaphore(permits or THREADS)
        self._pool: ThreadPoolExecutor | None = None
        self._running = 0
        #: The CPU seconds that actions used in the current period. `_window` is the period's start
        #: in process time and wall time.
        self._taken = 0.0
        self._window = (time.process_time(), time.monotonic())
        #: True if actions used most of the process's CPU time in the last period.
        self._busy = False
        #: The waiters whose functions have returned, and whether the loop was asked to wake them.
        self._returned: deque[asyncio.Future[None]] = deque()
        self._waking = False

    async def enter(self) -> None:
        """Acquires a permit."""
        await self._permits.acquire()
        try:
            late = True
            while late and self._busy and self._running >= BUSY_THREADS:
                due = time.monotonic() + LATE_SECONDS
                await asyncio.sleep(LATE_SECONDS)
                late = time.monotonic() > due + LATE_SECONDS
        except BaseException:
            self.leave()
            raise

    def leave(self) -> None:
        """Releases a permit."""
        self._permits.release()

    async def run(
        self, method: Callable[..., Any], arguments: tuple[object, ...], *, to_end: bool = False
    ) -> Any:
        """Runs a function in a thread, with the context variables of this task. With `to_end`, it
        ignores a cancellation once the function has started.
        """
        if self._pool is None:
            # An action that waits for another actor keeps its thread but releases its permit.
            self._pool = ThreadPoolExecutor(THREADS_MAX, "callboard-action")
            if sys.getswitchinterval() == PYTHON_SWITCH_SECONDS:
                sys.setswitchinterval(SWITCH_SECONDS)
        context = contextvars.copy_context()
        cpu_times: list[float] = []
        waiter = asyncio.get_running_loop().create_future()
        job = self._pool.submit(context.run, _finished, cpu_times, method, *arguments)
        job.add_done_callback(functools.partial(self._on_return, waiter))
        self._running += 1
        try:
            await waiter
        except asyncio.CancelledError:
            if job.cancel() or not to_end:
                raise
            await join(job)
        finally:
            self._running -= 1
            self._ended(sum(cpu_times))
        try:
            return job.result()
        except BaseException:
            pass
        return await asyncio.wrap_future(job)  # raises asyncio's equivalent of the exception

    def _on_return(self, waiter: asyncio.Future[None], _: Future[Any]) -> None:
        """Runs in the function's thread. Functions that return together share one wake-up of the
        event loop. With `run_in_executor`, each would make a system call and give up the GIL.
        """
        self._returned.append(waiter)
        if not self._waking:
            self._waking = True
            with contextlib.suppress(RuntimeError):  # the loop is closed
                waiter.get_loop().call_soon_threadsafe(self._wake)

    def _wake(self) -> None:
        self._waking = False
        while self._returned:
            waiter = self._returned.popleft()
            if not waiter.done():
                waiter.set_result(None)

    def _ended(self, taken: float) -> None:
        self._taken += taken
        wall = time.monotonic()
        if wall - self._window[1] >= WINDOW_SECONDS:
            process = time.process_time()
            self._busy = self._taken > (process - self._window[0]) / 2
            self._taken, self._window = 0.0, (process, wall)

    async def outside(self, awaitable: Awaitable[T]) -> T:
        """Awaits a call on behalf of a plain action. The action's permit is released during the
        wait, because the called actor may need a permit to run.
        """
        self._running -= 1
        self.leave()
        try:
            return await awaitable
        finally:
            await self.enter()
            self._running += 1

    def close(self) -> None:
        """Shuts the pool down without waiting. Running threads exit when their action returns."""
        if self._pool is not None:
            self._pool.shutdown(wait=False, cancel_futures=True)


async def join(job: Future[Any] | asyncio.Future[Any]) -> None:
    """Waits for a job to end, even if this task is cancelled."""
    ended = asyncio.wrap_future(job)
    while not ended.done():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([ended])
    if not ended.cancelled():
        ended.exception()  # marks the exception as retrieved


def _finished(taken: list[float], method: Callable[..., Any], *arguments: object) -> Any:
    started_at = time.thread_time()
    try:
        return method(*arguments)
    except (StopIteration, KeyboardInterrupt, GeneratorExit) as error:
        # Convert these exceptions to ordinary ones. A future cannot carry StopIteration, so the
        # turn would hang. KeyboardInterrupt and GeneratorExit would stop the event loop.
        raise RuntimeError(f"the action raised {type(error).__name__}") from error
    finally:
        taken.append(time.thread_time() - started_at)
