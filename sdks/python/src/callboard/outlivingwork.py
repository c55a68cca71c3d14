"""Tracks the work of an async step that a cancellation does not stop.

An attempt must not end before that work does, or the step's undo could precede its effect.
"""

import asyncio
import functools
from asyncio.subprocess import Process
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextvars import ContextVar
from types import FrameType
from typing import Any

from .threads import join

type Job = Future[Any] | asyncio.Future[Any]

#: The functions that wrap a job in a new future, each with its variable for that job.
_WRAPPERS = {asyncio.shield.__code__: "inner", asyncio.wrap_future.__code__: "future"}
_READ_BYTES = 64 * 1024
_native_wait = Process.wait


class OutlivingWork:
    """The threads, shielded tasks and subprocesses of one attempt."""

    def __init__(self) -> None:
        self._jobs: set[Job] = set()
        self._processes: set[Process] = set()
        self._is_aborted = False

    def abort(self) -> None:
        """Notes that the body is cancelled. Any other cancellation is its own choice."""
        self._is_aborted = True

    def run_in_thread(
        self,
        submit: Callable[[Callable[[], object]], asyncio.Future[Any]],
        job: Callable[[], object],
    ) -> asyncio.Future[Any]:
        """Submits a job that the body has passed to a thread pool, and notes when it ends."""
        ended: Future[None] = Future()

        def run() -> object:
            if not ended.set_running_or_notify_cancel():
                return None
            try:
                return job()
            finally:
                ended.set_result(None)

        result = submit(run)
        self._add(ended)
        # This has no effect on a job that has started.
        result.add_done_callback(lambda _: ended.cancel())
        return result

    def on_future(self, future: asyncio.Future[Any], creator: FrameType) -> None:
        """Watches a new future, if it only stands for another job."""
        variable = _WRAPPERS.get(creator.f_code)
        if variable is not None and (job := creator.f_locals.get(variable)) is not None:
            future.add_done_callback(lambda _: self._on_wrapper_done(future, job))

    def on_cancelled_wait(self, process: Process) -> None:
        """Notes a subprocess for which the body no longer waits."""
        if self._is_aborted:
            self._processes.add(process)

    async def join(self) -> None:
        """Waits until the work has ended, even if this task is cancelled."""
        while self._jobs or self._processes:
            while self._processes:
                self._add(asyncio.create_task(_exit_of(self._processes.pop())))
            # A thread can remove its job at any time.
            for job in self._jobs.copy():
                await join(job)
                self._jobs.discard(job)

    def _on_wrapper_done(self, wrapper: asyncio.Future[Any], job: Job) -> None:
        if self._is_aborted and wrapper.cancelled():
            self._add(job)

    def _add(self, job: Job) -> None:
        self._jobs.add(job)
        job.add_done_callback(self._jobs.discard)


WORK: ContextVar[OutlivingWork | None] = ContextVar("callboard_outliving_work", default=None)


@functools.cache
def install() -> None:
    """Wraps the methods that wait for a subprocess."""
    for name in ("wait", "communicate"):
        setattr(Process, name, _watched(getattr(Process, name)))


def _watched[T](method: Callable[..., Coroutine[Any, Any, T]]) -> Callable[..., object]:
    @functools.wraps(method)
    async def watched(self: Process, *arguments: object, **options: object) -> T:
        try:
            return await method(self, *arguments, **options)
        except asyncio.CancelledError:
            if (work := WORK.get()) is not None:
                work.on_cancelled_wait(self)
            raise

    return watched


async def _exit_of(process: Process) -> None:
    """A process blocks on a pipe that nobody reads or writes any more."""
    if process.returncode is not None:
        return
    pipes = [pipe for pipe in (process.stdout, process.stderr) if pipe is not None]
    readers = [asyncio.create_task(_discard(pipe)) for pipe in pipes]
    if process.stdin is not None:
        process.stdin.close()
    await _native_wait(process)
    for reader in readers:
        reader.cancel()
    await asyncio.gather(*readers, return_exceptions=True)


async def _discard(pipe: asyncio.StreamReader) -> None:
    while await pipe.read(_READ_BYTES):
        pass
