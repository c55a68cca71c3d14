"""Finds the clean-up that a restart, a cancellation or the function's end skips. It does not run
while the node accepts warnings, so the source must show it in advance.
"""

import ast
import asyncio
import contextlib
import functools
import inspect
import linecache
import os
import re
from collections.abc import Callable, Iterable, Iterator
from types import FrameType

from .errorhandlers import is_of_sdk

_CACHED_PLACES_MAX = 256
#: A block with such a handler has probably been written for the run's cancellation too.
_CATCHES_CALL_ERROR = re.compile(r"\b(CallError|BaseException)\b")
_FUNCTIONS = (ast.AsyncFunctionDef, ast.FunctionDef, ast.Lambda)

type _Block = ast.Try | ast.TryStar | ast.AsyncWith


def check_restart(handle_class: type, warn: Callable[[str, str], None]) -> None:
    """Warns if a caller of `restart` is inside a block that ends with an operation."""
    if place := _find_block(functools.partial(_ends_with_operation, handle=handle_class)):
        warn(
            "STEP_NOT_AWAITED",
            f"the clean-up of the block at {place} has not run, because a restart takes effect at "
            "once; restart after that block",
        )


def check_cancellation(warn: Callable[[str, str], None]) -> None:
    """Warns if a cancelled operation is inside a block that expects asyncio's cancellation."""
    if place := _find_block(_cleans_up_after_task_cancellation):
        warn(
            "STEP_NOT_AWAITED",
            f"the clean-up of the block at {place} has not run, because a cancelled run raises "
            "CallError and not CancelledError; catch CallError too, or use finally or undo",
        )


def check_abandoned(task: asyncio.Task[object], warn: Callable[[str, str], None]) -> None:
    """Warns if the function ends while this task is inside a block that ends with an operation."""
    if place := _find_block(_ends_with_finally, _frames_of(task)):
        warn(
            "STEP_NOT_AWAITED",
            f"the clean-up of the block at {place} has not run, because the function has ended "
            "before its task; cancel that task and await it first",
        )


def _find_block(
    matches: Callable[[_Block, FrameType], bool], frames: Iterable[FrameType] | None = None
) -> str | None:
    # The parser can also fail for a valid file, with a SystemError for example.
    with contextlib.suppress(Exception):
        for frame in frames or _callers():
            file = frame.f_code.co_filename
            for block in _enclosing_blocks(file, frame.f_lineno):
                if matches(block, frame):
                    return f"{os.path.basename(file)}:{block.lineno}"
    return None


def _callers() -> Iterator[FrameType]:
    """Yields the application's frames of the running task."""
    frame = inspect.currentframe()
    while frame is not None and (is_of_sdk(frame) or frame.f_code.co_flags & inspect.CO_COROUTINE):
        if not is_of_sdk(frame):
            yield frame
        frame = frame.f_back


def _frames_of(task: asyncio.Task[object]) -> Iterator[FrameType]:
    """Yields the application's frames of a waiting task."""
    coroutine: object = task.get_coro()
    while inspect.iscoroutine(coroutine) and (frame := coroutine.cr_frame) is not None:
        if not is_of_sdk(frame):
            yield frame
        coroutine = coroutine.cr_await


@functools.lru_cache(_CACHED_PLACES_MAX)
def _enclosing_blocks(file: str, line: int) -> tuple[_Block, ...]:
    try:
        tree = ast.parse("".join(linecache.getlines(file)))
    except SyntaxError, ValueError:  # The file has changed since it was imported.
        return ()
    blocks: list[_Block] = []
    # The walk visits outer nodes first.
    for node in ast.walk(tree):
        if not getattr(node, "lineno", line + 1) <= line <= getattr(node, "end_lineno", 0):
            continue
        if isinstance(node, _FUNCTIONS):
            blocks.clear()
        elif isinstance(node, (ast.AsyncWith, ast.Try, ast.TryStar)):
            blocks.append(node)
    return tuple(blocks)


def _ends_with_operation(block: _Block, frame: FrameType, handle: type) -> bool:
    if isinstance(block, ast.AsyncWith):
        parts = [part for item in block.items for part in ast.walk(item.context_expr)]
        names = (part.id for part in parts if isinstance(part, ast.Name))
        return any(isinstance(frame.f_locals.get(name), handle) for name in names)
    return _ends_with_finally(block, frame)


def _ends_with_finally(block: _Block, frame: FrameType) -> bool:
    if isinstance(block, ast.AsyncWith):
        return False
    cleanup = block.finalbody
    return bool(cleanup) and frame.f_lineno < cleanup[0].lineno and _awaits_operation(cleanup)


def _cleans_up_after_task_cancellation(block: _Block, frame: FrameType) -> bool:
    if isinstance(block, ast.AsyncWith) or frame.f_lineno > (block.body[-1].end_lineno or 0):
        return False
    classes = {it: ast.unparse(it.type) if it.type else "BaseException" for it in block.handlers}
    if any(_CATCHES_CALL_ERROR.search(names) for names in classes.values()):
        return False
    handlers = (it for it, names in classes.items() if "CancelledError" in names)
    return any(_awaits_operation(it.body) and "Exception" not in classes[it] for it in handlers)


def _awaits_operation(statements: list[ast.stmt]) -> bool:
    parts = [part for statement in statements for part in ast.walk(statement)]
    calls = (part.value for part in parts if isinstance(part, ast.Await))
    # Joining a cancelled task is not an operation.
    return any(isinstance(it, ast.Call) and not _only_joins(it) for it in calls)


def _only_joins(call: ast.Call) -> bool:
    calls = (part for part in ast.walk(call) if isinstance(part, ast.Call))
    return all(ast.unparse(it.func).startswith("asyncio.") for it in calls)
