"""Finds out whether a function reads the clock. Calling it twice would not show that, because a
time in seconds or a date stays the same.
"""

import dis
import functools
import inspect
import time
from typing import Any

#: Limits the search to a default factory and its nearest helpers.
_DEPTH_MAX = 3
#: The names that `datetime` and libraries such as Arrow and Django use.
_METHODS = frozenset({"now", "utcnow", "today"})
_FUNCTIONS = (
    *(time.time, time.time_ns, time.monotonic, time.monotonic_ns),
    *(time.strftime, time.gmtime, time.localtime, time.ctime, time.asctime),
)


def reads_clock(function: Any, depth: int = _DEPTH_MAX) -> bool:
    """Returns whether the function, or a helper that it names, names a function of the clock."""
    if isinstance(function, functools.partial):
        return reads_clock(function.func, depth)
    if inspect.isbuiltin(function):
        return function in _FUNCTIONS or function.__name__ in _METHODS
    if inspect.ismethod(function):
        return reads_clock(function.__func__, depth)
    if not depth or not inspect.isfunction(function):
        return False
    names = function.__code__.co_names
    if _METHODS.intersection(names):
        return True
    loads = (it for it in dis.get_instructions(function) if it.opname == "LOAD_GLOBAL")
    named = [function.__globals__.get(it.argval) for it in loads]
    # `vars` does not trigger the lazy imports of a module.
    owners = [vars(it) for it in named if inspect.ismodule(it)]
    named += [owner.get(name) for owner in owners for name in names]
    return any(reads_clock(it, depth - 1) for it in named)
