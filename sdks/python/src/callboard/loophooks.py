"""Passes the calls that workflow functions make to the event loop on to their schedulers.

A separate loop for each execution could not share locks and clients with the rest of the program.
Only a host with workflows installs these hooks.
"""

import asyncio
import functools
import sys
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context, copy_context
from typing import Any

from . import cleanups, codemonitor, outlivingwork, stablesets
from .branches import OWNER, Branches, outside
from .outlivingwork import WORK
from .racebranches import ENCLOSING

_MARKER = "_callboard_hooks"
_TASKS: Any = asyncio.tasks
_native_wait = _TASKS._wait


def install(loop: asyncio.AbstractEventLoop) -> None:
    """Wraps the methods of this loop, once."""
    if hasattr(loop, _MARKER):
        return
    hooks = _Hooks(loop)
    setattr(loop, _MARKER, hooks)
    for name in vars(_Hooks):
        if not name.startswith("_"):
            setattr(loop, name, getattr(hooks, name))
    codemonitor.install()
    outlivingwork.install()
    stablesets.install(lambda: _owner(None) is not None)
    # Replacing `asyncio.wait` itself would miss the modules that have already imported it.
    _TASKS._wait = _wait


def _wait(futures: Any, *args: Any, **options: Any) -> Any:
    waiting = _native_wait(futures, *args, **options)
    owner = _owner(None)
    return waiting if owner is None else _observe_race(owner, futures, waiting)


async def _observe_race(owner: Branches, futures: Any, waiting: Any) -> Any:
    done_before = sum(future.done() for future in futures)
    done, pending = await waiting
    if pending:
        owner.end_race(pending, has_waited=len(done) > done_before)
    return done, pending


def _owner(context: Context | None) -> Branches | None:
    owner = OWNER.get() if context is None else context.get(OWNER)
    return owner if owner is not None and owner.is_open else None


class _Hooks:
    def __init__(self, loop: Any) -> None:
        self._call_soon = loop.call_soon
        self._loop = loop
        self._call_soon_threadsafe = loop.call_soon_threadsafe
        self._call_at = loop.call_at
        self._call_later = loop.call_later
        self._create_future = loop.create_future
        self._create_task = loop.create_task
        self._run_in_executor = loop.run_in_executor

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> Any:
        if (owner := _owner(context)) is None:
            return self._call_soon(callback, *args, context=context)
        return owner.call_soon(callback, args, context or copy_context())

    def call_soon_threadsafe(self, callback: Any, *args: Any, context: Any = None) -> Any:
        # asyncio uses this method to close an async generator that a loop has left early.
        owner = _owner(context)
        if owner is not None and owner.is_running and asyncio._get_running_loop() is self._loop:
            return self.call_soon(callback, *args, context=context)
        return self._call_soon_threadsafe(callback, *args, context=context)

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> Any:
        if (owner := _owner(context)) is None:
            return self._call_at(when, callback, *args, context=context)
        start = functools.partial(self._call_at, when)
        return owner.start_timer(start, callback, args, context or copy_context())

    def call_later(self, delay: float, callback: Any, *args: Any, context: Any = None) -> Any:
        if (owner := _owner(context)) is None:
            return self._call_later(delay, callback, *args, context=context)
        if delay <= 0:
            return self.call_soon(callback, *args, context=context)
        start = functools.partial(self._call_later, delay)
        return owner.start_timer(start, callback, args, context or copy_context())

    def create_future(self) -> Any:
        if (owner := _owner(None)) is None:
            future = self._create_future()
            if (work := WORK.get()) is not None:
                work.on_future(future, sys._getframe(1))
            return future
        future = owner.create_future()
        cleanups.on_future(sys._getframe(1))
        for branch in ENCLOSING.get():
            branch.add_future(future, sys._getframe(1))
        return future

    def create_task(self, coro: Any, **options: Any) -> Any:
        if (owner := _owner(options.get("context"))) is None:
            return self._create_task(coro, **options)
        return owner.create_task(coro, **options)

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:
        if (owner := _owner(None)) is not None:
            return owner.await_thread(outside().run(self._run_in_executor, executor, func, *args))
        work = WORK.get()
        if work is not None and (executor is None or isinstance(executor, ThreadPoolExecutor)):
            submit = functools.partial(self._run_in_executor, executor)
            return work.run_in_thread(submit, functools.partial(func, *args))
        return self._run_in_executor(executor, func, *args)
