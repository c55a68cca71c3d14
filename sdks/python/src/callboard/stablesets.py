"""Gives the sets of `asyncio.wait` and `asyncio.as_completed` the same order in every execution.

The order of a set follows the hashes of its items, which by default are memory addresses.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable
from typing import Any

_TASKS: Any = asyncio.tasks


class NumberedFuture(asyncio.Future[Any]):
    """A future whose hash is its number within the execution."""

    def __init__(self, number: int, loop: asyncio.AbstractEventLoop) -> None:
        self._number = number
        super().__init__(loop=loop)

    def __hash__(self) -> int:
        return self._number


class NumberedTask(asyncio.Task[Any]):
    """A task whose hash is its number within the execution."""

    def __init__(self, number: int, work: Any, **options: Any) -> None:
        self._number = number
        super().__init__(work, **options)

    def __hash__(self) -> int:
        return self._number


def install(is_in_workflow: Callable[[], bool]) -> None:
    """Covers the objects that the event loop does not create. Other code is not affected."""

    def ordered_set(items: Iterable[Any] = ()) -> Collection[Any]:
        if not is_in_workflow():
            return set(items)
        listed = list(items)
        if all(map(asyncio.isfuture, listed)):
            return set(listed)
        if isinstance(items, (set, frozenset)):
            listed.sort(key=_describe_call)
        return dict.fromkeys(listed).keys()

    # `as_completed` starts coroutines in the order of `set(...)`. Replacing the function itself
    # would miss the modules that have already imported it.
    _TASKS.set = ordered_set
    _TASKS._GatheringFuture.__hash__ = _hash_gathering


def check_step(
    name: str, arguments: tuple[object, ...], result: object, warn: Callable[[str, str], None]
) -> None:
    """Warns of a result that may list one value for each item of a set, in this process's order."""
    if not isinstance(result, (list, tuple)) or len(result) < 2:
        return
    # The SDK's own subclasses have a stable order, and so do numbers.
    sets: Iterable[Any] = (it for it in arguments if type(it) in (set, frozenset))
    if any(len(it) == len(result) and not isinstance(next(iter(it)), int) for it in sets):
        warn(
            "ORDER_CHANGED",
            f"the step {name!r} has received a set and returned a sequence of its length, but the "
            "set has another order in another process; pass sorted(...), or return a dict",
        )


def _hash_gathering(future: Any) -> int:
    first = future
    while children := getattr(first, "_children", None):
        first = children[0]
    is_numbered = isinstance(first, (NumberedFuture, NumberedTask))
    return hash(first) if is_numbered else object.__hash__(future)


def _describe_call(coroutine: Any) -> str:
    """Describes a coroutine by its function, and the arguments whose text has no address."""
    if (frame := getattr(coroutine, "cr_frame", None)) is None:
        return ""
    arguments = (repr(value) for value in frame.f_locals.values())
    return " ".join([frame.f_code.co_name, *(text for text in arguments if "0x" not in text)])
