"""Names the waits of a workflow function that are not operations, with their place in the code."""

import asyncio
import os
import sys
import traceback
from contextvars import ContextVar
from dataclasses import dataclass
from types import FrameType
from typing import Any

#: True in an adapter's code, whose operations do not depend on the order of its tasks.
TOLERATED: ContextVar[bool] = ContextVar("callboard_tolerated", default=False)

ADVICE = (
    "a replay cannot repeat it. Use wf.sleep, wf.race or timeout= instead of asyncio.wait_for and "
    "other timers, and move I/O and threads into a step"
)
_HOOKS = ("callboard.loophooks", "callboard.branches", __name__)
#: Prefixes of the modules in which a task waits for a socket, a process or a thread.
_IO_MODULES = (
    *("asyncio.streams", "asyncio.subprocess", "asyncio.base_", "asyncio.selector_events"),
    *("callboard.client", "anyio.to_thread", "aiohttp", "httpcore", "grpc", "websockets"),
    *("asyncpg", "psycopg", "aiosqlite", "redis"),
)


@dataclass(frozen=True, slots=True)
class ForeignWait:
    """A pending wait, such as `asyncio.sleep at shop.py:12`."""

    description: str
    #: True if the function may not depend on the wait, as with a library's own timer.
    is_uncertain: bool = False


def running_frames() -> list[FrameType]:
    """Returns the frames of the running task, the outermost first."""
    frames: list[FrameType] = []
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if module_of(frame) == "asyncio.events":
            break
        if module_of(frame) not in _HOOKS:
            frames.insert(0, frame)
    return frames


def place_of(trace: list[tuple[FrameType, int]]) -> str:
    """Returns a text such as ` at shop.py:12` for a traceback, preferably outside libraries."""
    for frame, line in [entry for entry in trace if not is_library(entry[0])][-1:] or trace[-1:]:
        return f" at {os.path.basename(frame.f_code.co_filename)}:{line}"
    return ""


def of_caller() -> ForeignWait:
    """Describes the wait that the running code starts."""
    frames = running_frames()
    callers = [one for one in frames if not module_of(one).startswith(("asyncio.", "anyio."))]
    is_of_library = bool(callers) and is_library(callers[-1])
    return ForeignWait(_describe(frames, "a timer or a thread"), is_of_library or TOLERATED.get())


def is_timeout(callback: object) -> bool:
    """Returns whether a timer is that of `wait`, `wait_for`, `as_completed` or `timeout`."""
    return getattr(callback, "__module__", "") in ("asyncio.tasks", "asyncio.timeouts")


def of_task(task: object) -> str:
    """Describes what a suspended task waits for."""
    return _describe(task_frames(task), "a future")


def external_wait(task: object) -> ForeignWait | None:
    """Returns the task's wait for I/O, or for a global lock, event or queue."""
    frames = task_frames(task)
    is_external = any(module_of(frame).startswith(_IO_MODULES) for frame in frames)
    if frames and module_of(frames[-1]) in ("asyncio.locks", "asyncio.queues"):
        lock = frames[-1].f_locals.get("self")
        is_external |= any(one is lock for frame in frames for one in frame.f_globals.values())
    return ForeignWait(of_task(task), is_uncertain=True) if is_external else None


def task_frames(task: object) -> list[FrameType]:
    """Returns the frames of a suspended task, the outermost first."""
    frames = []
    coroutine: Any = task.get_coro() if isinstance(task, asyncio.Task) else None
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        frames.append(frame)
        coroutine = coroutine.cr_await
    return frames


def _describe(frames: list[FrameType], construct: str) -> str:
    """Names the innermost frame of the program, and the function that it calls."""
    for frame in reversed(frames):
        module = module_of(frame)
        if not is_library(frame):
            return f"{construct} at {os.path.basename(frame.f_code.co_filename)}:{frame.f_lineno}"
        if module == "asyncio.timeouts":
            construct = "asyncio.timeout"
        elif module not in ("callboard.execution", "callboard.racebranches"):
            construct = f"{module.partition('.')[0]}.{frame.f_code.co_qualname}"
    return construct


def module_of(frame: FrameType) -> str:
    """Returns the name of the frame's module."""
    return str(frame.f_globals.get("__name__"))


def is_library(frame: FrameType) -> bool:
    """Returns whether the frame belongs to an installed package, to asyncio or to the SDK."""
    package = module_of(frame).partition(".")[0]
    is_installed = f"-packages{os.sep}" in frame.f_code.co_filename
    return is_installed or package in ("asyncio", "callboard", "contextlib")
