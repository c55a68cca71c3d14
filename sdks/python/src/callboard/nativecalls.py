"""Notices a workflow function that uses the clock, a random source or a file outside a step.

The functions of `datetime` cannot be replaced, so `codemonitor` watches the calls.
"""

import asyncio
import dis
import os
import random
import sys
import time
from collections.abc import Callable
from datetime import date
from types import BuiltinFunctionType, CodeType, FrameType, MethodType
from typing import Any

from .foreignwaits import TOLERATED, is_library, module_of

_CLOCK = ("NATIVE_CLOCK", "use wf.now, or read the clock in a step")
_LOOP_CLOCK = ("NATIVE_CLOCK", "use wf.now for a deadline, or time.monotonic for a metric")
_RANDOM = ("NATIVE_RANDOM", "generate the value in a step")
_FILE = ("FOREIGN_WAIT", "use files only inside steps")
#: `time.monotonic` and `time.perf_counter` are missing, because they usually only measure.
_BUILT_INS: dict[object, _Kind] = {
    time.time: _CLOCK,
    time.time_ns: _CLOCK,
    os.urandom: _RANDOM,
    open: _FILE,
}
#: These read the clock if they get only this many arguments.
_TIME_DEFAULTS: dict[object, int] = {
    time.asctime: 0,
    time.ctime: 0,
    time.gmtime: 0,
    time.localtime: 0,
    time.strftime: 1,
}
_CLOCK_METHODS = ("now", "utcnow", "today")
_UUIDS = ("uuid1", "uuid4", "uuid6", "uuid7")
_PATH_METHODS = ("open", "read_text", "read_bytes", "write_text", "write_bytes", "iterdir")
_TEMPORARY = ("__init__", "mkdtemp", "mkstemp", "NamedTemporaryFile", "TemporaryFile")
_SHARED_RANDOM = vars(random)["_inst"]
#: The module that calls the default factories of a Pydantic model.
_MODELS = "pydantic.main"
#: The modules that call the function and its branches. Others call its code to encode or to log.
_CALLERS = ("callboard.execution", "callboard.workflows", "callboard.racebranches", "contextlib")

#: The reason of a warning, and its advice.
type _Kind = tuple[str, str]
type _Warn = Callable[[str, str], None]


def find_native(
    function: Any, first_argument: object, code: CodeType, offset: int
) -> tuple[_Kind, str] | None:
    """Returns the kind and the name of a function that may have no Python code.

    `offset` is the place of the call's instruction in `code`.
    """
    is_bound = type(function) in (BuiltinFunctionType, MethodType)
    owner = function.__self__ if is_bound else first_argument
    is_of_loop = issubclass(type(owner), asyncio.AbstractEventLoop)
    if is_of_loop and getattr(function, "__name__", "") == "time":
        return _LOOP_CLOCK, "loop.time"
    if type(function) is not BuiltinFunctionType:
        return None
    kind: _Kind | None
    if owner is _SHARED_RANDOM:
        kind = _RANDOM
    elif isinstance(owner, type):
        kind = _CLOCK if issubclass(owner, date) and function.__name__ in _CLOCK_METHODS else None
    elif function in _TIME_DEFAULTS:
        without_time = bytes([dis.opmap["CALL"], _TIME_DEFAULTS[function]])
        kind = _CLOCK if code.co_code.startswith(without_time, offset) else None
    else:
        kind = _BUILT_INS.get(function)
    return kind and (kind, function.__qualname__)


def kind_of_function(frame: FrameType) -> _Kind | None:
    """Returns the kind of the Python function that the frame runs."""
    module, name = module_of(frame), frame.f_code.co_name
    if module == "random" and not name.startswith(("_", "<")):
        return _RANDOM
    if module == "secrets" and name.startswith(("token", "rand")):
        return _RANDOM
    if module == "uuid" and name in _UUIDS:
        return _RANDOM
    is_of_path = module == "pathlib" and name in _PATH_METHODS
    return _FILE if is_of_path or (module == "tempfile" and name in _TEMPORARY) else None


def report_start(kind: _Kind, frame: FrameType, warn: _Warn) -> None:
    """Warns of the Python function that the frame runs, unless it uses a seeded generator."""
    if (module := module_of(frame)) == "random":
        generator = frame.f_locals.get("self")
        if generator is not _SHARED_RANDOM and not isinstance(generator, random.SystemRandom):
            return
    caller = frame.f_back
    if caller is not None and module_of(caller) == _MODELS:
        caller = caller.f_back
    if caller is not None:
        report(kind, f"{module}.{frame.f_code.co_name}", caller, warn)


def report(kind: _Kind, function: str, caller: FrameType, warn: _Warn) -> None:
    """Warns of a call, if the workflow function's own code has made it."""
    if TOLERATED.get() or not _is_function_code(caller):
        return
    reason, advice = kind
    place = f"{os.path.basename(caller.f_code.co_filename)}:{caller.f_lineno}"
    finding = f"the function calls {function.removesuffix('.__init__')} at {place}"
    warn(reason, f"{finding}, which can differ in a replay; {advice}")


def _is_function_code(frame: FrameType | None) -> bool:
    """Returns whether only the application's own frames lead from the function to this one."""
    if frame is None or is_foreign(frame):
        return False
    while frame is not None and module_of(frame) != "asyncio.events":
        if is_foreign(frame) and module_of(frame) not in (*_CALLERS, _MODELS):
            return False
        frame = frame.f_back
    return True


def is_foreign(frame: FrameType) -> bool:
    """Returns whether the frame belongs to a library, including the standard library."""
    return is_library(frame) or module_of(frame).partition(".")[0] in sys.stdlib_module_names
