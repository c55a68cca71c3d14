"""Finds the clean-up that a restart skips. It runs only after the execution has ended, when the
node accepts no more warnings, so the source must show it in advance.
"""

import ast
import functools
import inspect
import linecache
import os
from collections.abc import Callable, Iterator
from types import FrameType

from .errorhandlers import is_of_sdk

_CACHED_PLACES_MAX = 256
_FUNCTIONS = (ast.AsyncFunctionDef, ast.FunctionDef, ast.Lambda)

type _Block = ast.Try | ast.TryStar | ast.AsyncWith


def check(handle_class: type, warn: Callable[[str, str], None]) -> None:
    """Warns if a caller of `restart` is inside a block that ends with an operation."""
    try:
        place = _find_block(handle_class)
    except Exception:  # The parser can also fail for a valid file, with a SystemError for example.
        return
    if place is not None:
        warn(
            "STEP_NOT_AWAITED",
            f"the clean-up of the block at {place} has not run, because a restart takes effect at "
            "once; restart after that block",
        )


def _find_block(handle_class: type) -> str | None:
    for frame in _callers():
        file = frame.f_code.co_filename
        for block in _enclosing_blocks(file, frame.f_lineno):
            if _ends_with_operation(block, frame, handle_class):
                return f"{os.path.basename(file)}:{block.lineno}"
    return None


def _callers() -> Iterator[FrameType]:
    """Yields the application's frames of the running task."""
    frame = inspect.currentframe()
    while frame is not None and (is_of_sdk(frame) or frame.f_code.co_flags & inspect.CO_COROUTINE):
        if not is_of_sdk(frame):
            yield frame
        frame = frame.f_back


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
        elif isinstance(node, ast.AsyncWith) or (
            isinstance(node, (ast.Try, ast.TryStar))
            and node.finalbody
            and line < node.finalbody[0].lineno
        ):
            blocks.append(node)
    return tuple(blocks)


def _ends_with_operation(block: _Block, frame: FrameType, handle: type) -> bool:
    if isinstance(block, ast.AsyncWith):
        parts = [part for item in block.items for part in ast.walk(item.context_expr)]
        names = (part.id for part in parts if isinstance(part, ast.Name))
        return any(isinstance(frame.f_locals.get(name), handle) for name in names)
    parts = [part for statement in block.finalbody for part in ast.walk(statement)]
    calls = (part.value for part in parts if isinstance(part, ast.Await))
    # Joining a cancelled task is not an operation.
    return any(isinstance(it, ast.Call) and not _only_joins(it) for it in calls)


def _only_joins(call: ast.Call) -> bool:
    calls = (part for part in ast.walk(call) if isinstance(part, ast.Call))
    return all(ast.unparse(it.func).startswith("asyncio.") for it in calls)
