"""Reports the calls and the new objects of a running workflow function, with `sys.monitoring`.

Switching the events on and off would make the interpreter discard its optimized code each time.
They therefore stay on, and each place in the code disables its event once it proves irrelevant.
"""

import atexit
import functools
import sys
import threading
from collections.abc import Callable
from types import CodeType

from . import nativecalls, ownobjects
from .ownobjects import OwnObjects

#: A call can have another target each time. It therefore keeps its event until it runs outside a
#: function, or until an execution has made this many calls.
CALLS_MAX = 1_000
#: Python reserves the other ids for debuggers, coverage, profilers and optimizers.
_TOOL_IDS = (3, 4)


class Monitor:
    """Receives the events of one execution."""

    def __init__(self, warn: Callable[[str, str], None], own_objects: OwnObjects) -> None:
        self.warn = warn
        self.own_objects = own_objects
        self.calls_left = CALLS_MAX


class _Running(threading.local):
    monitor: Monitor | None = None


#: Has a monitor while this thread runs the code of a workflow function.
RUNNING = _Running()
#: The places that keep their event, each as the id of its code and an offset. Outside a function,
#: their callbacks return early.
_relevant_places: set[tuple[int, int]] = set()


@functools.cache
def install() -> None:
    """Starts to monitor the process, unless other tools use all free ids."""
    monitoring, events = sys.monitoring, sys.monitoring.events
    tool = next((one for one in _TOOL_IDS if monitoring.get_tool(one) is None), None)
    if tool is None:
        return
    monitoring.use_tool_id(tool, "callboard")
    monitoring.register_callback(tool, events.PY_START, _on_start)
    monitoring.register_callback(tool, events.CALL, _on_call)
    monitoring.set_events(tool, events.PY_START | events.CALL)
    # Finalizers still run after the interpreter has cleared this module.
    atexit.register(monitoring.set_events, tool, events.NO_EVENTS)


def _on_start(code: CodeType, offset: int) -> object:
    monitor = RUNNING.monitor
    if monitor is None and (id(code), offset) in _relevant_places:
        return None
    try:
        frame = sys._getframe(1)
        if ownobjects.is_constructor(frame):
            if monitor is not None:
                monitor.own_objects.add(frame.f_locals[code.co_varnames[0]])
        elif kind := nativecalls.kind_of_function(frame):
            if monitor is not None:
                nativecalls.report_start(kind, frame, monitor.warn)
        else:
            return sys.monitoring.DISABLE
        _relevant_places.add((id(code), offset))
    except Exception:  # The monitored code would receive it.
        pass
    return None


def _on_call(code: CodeType, offset: int, function: object, first_argument: object) -> object:
    monitor = RUNNING.monitor
    if monitor is None and (id(code), offset) in _relevant_places:
        return None
    try:
        caller = sys._getframe(1)
        if nativecalls.is_foreign(caller):
            return sys.monitoring.DISABLE
        if found := nativecalls.find_native(function, first_argument, code, offset):
            _relevant_places.add((id(code), offset))
            if monitor is not None:
                nativecalls.report(*found, caller, monitor.warn)
        elif monitor is not None and monitor.calls_left:
            monitor.calls_left -= 1
        else:
            return sys.monitoring.DISABLE
    except Exception:  # The monitored code would receive it.
        pass
    return None
