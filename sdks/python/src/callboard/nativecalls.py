"""Notices a workflow function that uses the clock, a random source or a file outside a step.

The functions of `datetime` cannot be replaced, so a profile function watches the calls. It makes
the function several times slower, and therefore watches only a sample of the executions.
"""

import contextlib
import os
import random
import sys
import time
from collections.abc import Callable, Iterator
from datetime import date
from types import FrameType
from typing import Any

from .foreignwaits import TOLERATED, is_library, module_of

#: A host watches this many executions of a workflow, and then one in this many.
SAMPLE_SIZE = 100

_CLOCK = ("NATIVE_CLOCK", "use wf.now, or read the clock in a step")
_RANDOM = ("NATIVE_RANDOM", "generate the value in a step")
_FILE = ("FOREIGN_WAIT", "use files only inside steps")
#: `time.monotonic` and `time.perf_counter` are missing, because they usually only measure.
_BUILT_INS = {time.time: _CLOCK, time.time_ns: _CLOCK, os.urandom: _RANDOM, open: _FILE}
_CLOCK_METHODS = ("now", "utcnow", "today")
_UUIDS = ("uuid1", "uuid4", "uuid6", "uuid7")
_PATH_METHODS = ("open", "read_text", "read_bytes", "write_text", "write_bytes", "iterdir")
_TEMPORARY = ("__init__", "mkdtemp", "mkstemp", "NamedTemporaryFile", "TemporaryFile")
_SHARED_RANDOM = vars(random)["_inst"]
#: The modules that call the function and its branches. Others call its code to encode or to log.
_CALLERS = ("callboard.execution", "callboard.workflows", "callboard.racebranches", "contextlib")

_Kind = tuple[str, str]


class Sample:
    """Chooses the executions of one workflow that are watched."""

    def __init__(self) -> None:
        #: True once an execution has made such a call. Each further run then needs its warning.
        self.has_finding = False
        self._executions = 0

    def includes_next(self) -> bool:
        """Counts an execution."""
        self._executions += 1
        count = self._executions
        return self.has_finding or count <= SAMPLE_SIZE or count % SAMPLE_SIZE == 0


class NativeCalls:
    """Watches one execution."""

    def __init__(self, sample: Sample, warn: Callable[[str, str], None]) -> None:
        self._sample = sample
        self._warn = warn

    @contextlib.contextmanager
    def watch(self) -> Iterator[None]:
        """Watches the calls of this thread, unless a profiler already does."""
        if sys.getprofile() is not None:
            yield
            return
        sys.setprofile(self._on_event)
        try:
            yield
        finally:
            sys.setprofile(None)

    def _on_event(self, frame: FrameType, event: str, function: Any) -> None:
        if event == "c_call":
            if kind := _kind_of_built_in(function):
                self._report(kind, function.__qualname__, frame)
        elif event == "call" and (kind := _kind_of_function(frame)) and frame.f_back:
            self._report(kind, f"{module_of(frame)}.{frame.f_code.co_name}", frame.f_back)

    def _report(self, kind: _Kind, function: str, caller: FrameType) -> None:
        if TOLERATED.get() or not _is_function_code(caller):
            return
        self._sample.has_finding = True
        reason, advice = kind
        place = f"{os.path.basename(caller.f_code.co_filename)}:{caller.f_lineno}"
        finding = f"the function calls {function.removesuffix('.__init__')} at {place}"
        self._warn(reason, f"{finding}, which can differ in a replay; {advice}")


def _kind_of_built_in(function: Any) -> _Kind | None:
    owner = getattr(function, "__self__", None)
    if owner is _SHARED_RANDOM:
        return _RANDOM
    if isinstance(owner, type):
        return _CLOCK if issubclass(owner, date) and function.__name__ in _CLOCK_METHODS else None
    return _BUILT_INS.get(function)


def _kind_of_function(frame: FrameType) -> _Kind | None:
    module = frame.f_globals.get("__name__")
    name = frame.f_code.co_name
    if module == "random":
        generator = frame.f_locals.get("self")
        is_unseeded = generator is _SHARED_RANDOM or isinstance(generator, random.SystemRandom)
        return _RANDOM if is_unseeded else None
    if module == "secrets" and name.startswith(("token", "rand")):
        return _RANDOM
    if module == "uuid" and name in _UUIDS:
        return _RANDOM
    is_of_path = module in ("pathlib", "pathlib._local", "pathlib._abc") and name in _PATH_METHODS
    return _FILE if is_of_path or (module == "tempfile" and name in _TEMPORARY) else None


def _is_function_code(frame: FrameType | None) -> bool:
    """Returns whether only the application's own frames lead from the function to this one."""
    if frame is None or _is_foreign(frame):
        return False
    while frame is not None and module_of(frame) != "asyncio.events":
        if _is_foreign(frame) and module_of(frame) not in _CALLERS:
            return False
        frame = frame.f_back
    return True


def _is_foreign(frame: FrameType) -> bool:
    return is_library(frame) or module_of(frame).partition(".")[0] in sys.stdlib_module_names
