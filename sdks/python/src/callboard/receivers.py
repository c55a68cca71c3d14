"""Notices a step such as `wf.step("pay", cart.pay)` that changes an object of the function, also
through a closure.

The step cannot get a copy, because the object may be a client or a service.
"""

import array
import asyncio
import contextlib
import dataclasses
import functools
import io
import itertools
import operator
import queue
import random
import sys
import threading
import zlib
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from types import CellType, FrameType, GeneratorType, SimpleNamespace
from typing import Any

from google.protobuf.message import Message

from . import foreignwaits
from .captured import Ownership, cells_of, is_own_function
from .losers import current_branch
from .ownobjects import attribute_names, is_of_library

#: These limits bound the work for each outcome. A change beyond them is not noticed.
OBJECTS_MAX = 4_096
RUNNING_STEPS_MAX = 64
#: Limits the search for the function's own objects, which a replay also makes.
_OWN_OBJECTS_MAX = 256
#: How much of a buffer is compared.
_HASHED_ITEMS_MAX = 4_096
_SCALARS = (str, bytes, int, float)


@dataclass(slots=True)
class _Watch:
    objects: list[object]
    #: The ids of objects that outlive the execution, and that steps may therefore change.
    shared: set[int]
    #: The function's captured variables by name, each with its state at the step's request.
    variables: dict[str, tuple[CellType, list[object]]]
    content: list[object] = field(default_factory=list)
    objects_max: int = OBJECTS_MAX


class Receivers:
    """Compares objects across the periods in which only steps run, and no branch."""

    def __init__(self) -> None:
        self._watches: dict[str, _Watch] = {}
        #: The watches whose steps have had an attempt, oldest first.
        self._running: dict[str, _Watch] = {}

    @contextlib.contextmanager
    def watch(self, name: str, body: object) -> Iterator[None]:
        """Watches the function's objects that are bound to the body of a step."""
        bound = _bound_objects(body)
        cells = cells_of(body)
        if bound or cells:
            frames = _frames()
            variables, shared = _variables(frames)
            own = set(map(id, _reachable(variables, shared, _OWN_OBJECTS_MAX))) if bound else set()
            objects = [one for one in bound if id(one) in own and id(one) not in shared]
            local_names = _cell_names(frames)
            own_cells = {it: cell for it, cell in cells.items() if it in local_names}
            objects += own_cells.values()
            if objects:
                states = {it: (cell, _cell_state(cell, shared)) for it, cell in own_cells.items()}
                self._watches[name] = _Watch(objects, shared, states)
        try:
            yield
        finally:
            self._watches.pop(name, None)
            self._running.pop(name, None)

    def begin_attempt(self, name: str) -> None:
        """Starts to compare the objects of a step."""
        if watch := self._watches.get(name):
            self._running[name] = watch
            if len(self._running) > RUNNING_STEPS_MAX:
                del self._running[next(iter(self._running))]
            self._record(watch)

    def record(self) -> None:
        """Records the content of the objects, after the branches have run."""
        for watch in self._running.values():
            self._record(watch)

    def _record(self, watch: _Watch) -> None:
        watch.objects_max = OBJECTS_MAX // len(self._running)
        watch.content = _reachable(watch.objects, watch.shared, watch.objects_max)

    def describe_stale(self, name: str) -> str | None:
        """Describes a variable that has changed between a step's request and its attempt."""
        watch = self._watches.get(name)
        if watch is None:
            return None
        for variable, (cell, before) in watch.variables.items():
            if before and not _are_same(before, _cell_state(cell, watch.shared)):
                return (
                    f"the step {name!r} reads the variable {variable!r}, which has changed since "
                    "the function requested the step; pass the value as an argument"
                )
        return None

    def describe_change(self) -> str | None:
        """Describes a change since `record`."""
        for name, watch in self._running.items():
            current = _reachable(watch.objects, watch.shared, watch.objects_max)
            if not _are_same(watch.content, current):
                kind = type(watch.objects[0])
                subject = "a captured variable" if kind is CellType else f"its {kind.__name__}"
                return (
                    f"the step {name!r} has changed {subject}, which a replay does not repeat; "
                    "return the new value from the step"
                )
        return None


def find_ownership() -> Ownership:
    """Finds out which variables and objects belong to the running function."""
    frames = _frames()
    return _cell_names(frames), _variables(frames)[1]


def find_shared_roots() -> list[object]:
    """Returns the global and the captured variables of the running function."""
    return _shared_roots(_frames())


def _shared_roots(frames: list[FrameType]) -> list[object]:
    roots = [value for frame in frames for value in list(frame.f_globals.values())]
    for outermost in frames[:1]:
        roots += map(outermost.f_locals.get, outermost.f_code.co_freevars)
    return roots


def _cell_names(frames: list[FrameType]) -> set[str]:
    return {name for frame in frames for name in frame.f_code.co_cellvars}


def _bound_objects(body: Any) -> list[object]:
    if isinstance(body, functools.partial):
        return [*_bound_objects(body.func), *body.args, *body.keywords.values()]
    if is_own_function(body):
        return list(body.__defaults__ or ())
    return [body.__self__] if hasattr(body, "__self__") else []


def _frames() -> list[FrameType]:
    """Returns the application's frames of the running task and its creators."""
    frames = foreignwaits.running_frames()
    task = current_branch()
    while task is not None and (task := task.creator) is not None:
        frames = foreignwaits.task_frames(task) + frames
    return [frame for frame in frames if frame.f_globals.get("__package__") != __package__]


def _variables(frames: list[FrameType]) -> tuple[list[object], set[int]]:
    """Returns the local variables, and the ids of the shared objects."""
    shared = set(map(id, _shared_roots(frames)))
    return [value for frame in reversed(frames) for value in frame.f_locals.values()], shared


def _reachable(roots: list[object], shared: set[int], limit: int) -> list[object]:
    found = list(roots)
    for value in found:
        if len(found) >= limit:
            break
        if type(value) not in _SCALARS and id(value) not in shared:
            # The thread of a step can resize a container, and a proxy can raise any exception.
            with contextlib.suppress(Exception):
                found += itertools.islice(_parts(value), limit - len(found))
    return found


def _parts(value: Any) -> Iterable[object]:
    if isinstance(value, (dict, list, tuple, set, deque)):
        return itertools.chain([len(value)], value.values() if isinstance(value, dict) else value)
    if isinstance(value, CellType):
        return [value.cell_contents]
    if is_own_function(value):
        return cells_of(value).values()
    if isinstance(value, Message):
        return [value.SerializeToString(deterministic=True)]
    if type(value).__module__.partition(".")[0] in sys.stdlib_module_names:
        return _state_of(value)
    is_record = dataclasses.is_dataclass(value)
    names = [it.name for it in dataclasses.fields(value)] if is_record else attribute_names(value)
    # The clients of libraries keep their connections and caches in private attributes.
    is_own = not is_of_library(type(value).__module__)
    return [getattr(value, name, None) for name in names if is_own or not name.startswith("_")]


def _state_of(value: Any) -> list[object]:
    """Returns what shows the progress of an object of the standard library."""
    if isinstance(value, SimpleNamespace):
        return list(vars(value).values())
    if isinstance(value, (asyncio.Event, threading.Event)):
        return [value.is_set()]
    if isinstance(value, (io.StringIO, io.BytesIO)):
        return [value.tell()]
    if isinstance(value, (bytearray, array.array)):
        return [len(value), zlib.crc32(bytes(value[:_HASHED_ITEMS_MAX]))]
    if hasattr(value, "hexdigest"):
        return [value.hexdigest()]
    if isinstance(value, (asyncio.Queue, queue.Queue)):
        return [value.qsize()]
    if isinstance(value, random.Random):
        return [hash(value.getstate())]
    if isinstance(value, itertools.count):
        return [repr(value)]
    if isinstance(value, GeneratorType) and (frame := value.gi_frame) is not None:
        return [frame.f_lasti, *frame.f_locals.values()]
    return [operator.length_hint(value)] if isinstance(value, Iterator) else []


def _cell_state(cell: CellType, shared: set[int]) -> list[object]:
    """Leaves out the fields of an object, because the function may change some that the step does
    not read. It is empty for a variable that the function assigns later.
    """
    with contextlib.suppress(ValueError):
        value = cell.cell_contents
        is_own_container = isinstance(value, (dict, list, set)) and id(value) not in shared
        return [value, len(value)] if is_own_container else [value]
    return []


def _are_same(one: list[object], other: list[object]) -> bool:
    return len(one) == len(other) and all(map(_is_same, one, other, strict=True))


def _is_same(one: object, other: object) -> bool:
    return one is other or (type(one) is type(other) and type(one) in _SCALARS and one == other)
