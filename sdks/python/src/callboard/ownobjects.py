"""Tells the objects that a workflow function has created from the services that its runs share."""

import functools
import gc
import sys
from collections import deque
from collections.abc import Callable
from types import CellType, FrameType, FunctionType, ModuleType, SimpleNamespace
from typing import Any
from weakref import WeakKeyDictionary, WeakValueDictionary

from .foreignwaits import module_of

_CACHED_MODULES_MAX = 256
#: An object with slots may have no weak reference, so only the newest ones are remembered.
_SLOTTED_MAX = 1_024
#: These limits bound the search for shared objects, which runs once for each class.
_SHARED_MAX = 16_384
_ITEMS_MAX = 1_024
_CONTAINERS = (dict, frozendict, list, tuple, set, deque)
_HOLDERS = (CellType, SimpleNamespace, type(functools.cache(int)))
_PYDANTIC = "pydantic.main"
#: The base classes from these modules have no state of their own.
_STATELESS_MODULES = ("abc", "typing", _PYDANTIC)

#: The attributes of each class that hold a shared container, or None if the class is a service.
_shared_attributes: WeakKeyDictionary[type, set[str] | None] = WeakKeyDictionary()


class OwnObjects:
    """The instances of the application's classes whose `__init__` one execution has called."""

    def __init__(self, find_shared_roots: Callable[[], list[object]]) -> None:
        self._find_shared_roots = find_shared_roots
        self._objects: WeakValueDictionary[int, object] = WeakValueDictionary()
        self._slotted: dict[int, object] = {}

    def add(self, value: object) -> None:
        """Adds an object that the function is creating."""
        if type(value).__weakrefoffset__:
            self._objects[id(value)] = value
            return
        self._slotted[id(value)] = value
        if len(self._slotted) > _SLOTTED_MAX:
            del self._slotted[next(iter(self._slotted))]

    def clear(self) -> None:
        """Releases the objects."""
        self._objects.clear()
        self._slotted.clear()

    def data_of(self, value: object) -> dict[str, object] | None:
        """Returns the attributes of an object that belongs to the execution, or else None."""
        if id(value) not in self._objects and id(value) not in self._slotted:
            return None
        kind = type(value)
        if not _is_plain_class(kind):
            return None
        data = {name: getattr(value, name, None) for name in attribute_names(value)}
        if kind not in _shared_attributes:
            # The function may have created a service on its first use, as with `functools.cache`.
            shared = _find_shared([*self._find_shared_roots(), sys.modules.get(kind.__module__)])
            containers = (name for name, one in data.items() if isinstance(one, (dict, list)))
            names = {name for name in containers if id(data[name]) in shared}
            _shared_attributes[kind] = None if id(value) in shared else names
        if (skipped := _shared_attributes[kind]) is None:
            return None
        return {name: one for name, one in data.items() if name not in skipped}


def is_constructor(frame: FrameType) -> bool:
    """Returns whether the frame may initialize an instance of the application's class."""
    if frame.f_code.co_name != "__init__" or not frame.f_code.co_argcount:
        return False
    return (module := module_of(frame)) == _PYDANTIC or _is_of_application(module)


def attribute_names(value: object) -> list[str]:
    """Returns the names of an object's own attributes, including slots and private attributes."""
    slots = (it for kind in type(value).__mro__ for it in vars(kind).get("__slots__", ()))
    private = getattr(value, "__pydantic_private__", None) or ()
    names = [*getattr(value, "__dict__", ()), *slots, *private]
    return [name for name in names if not name.startswith("__")]


@functools.lru_cache(_CACHED_MODULES_MAX)
def is_of_library(module: str) -> bool:
    """Returns whether the module belongs to an installed package or to the SDK."""
    file = getattr(sys.modules.get(module), "__file__", None) or ""
    return "-packages" in file or module.partition(".")[0] == __package__


def _is_of_application(module: object) -> bool:
    name = str(module)
    return name.partition(".")[0] not in sys.stdlib_module_names and not is_of_library(name)


def _is_plain_class(kind: type) -> bool:
    """The subclass of a library's client has that client's connections and counters."""
    modules = (base.__module__ for base in kind.__mro__[:-1])
    return all(one in _STATELESS_MODULES or _is_of_application(one) for one in modules)


def _find_shared(roots: list[object]) -> set[int]:
    """Returns the ids of the objects that the application's modules, classes and caches hold."""
    found: list[Any] = list(filter(_may_hold_services, roots))
    ids = set(map(id, found))
    for value in found:
        if len(found) >= _SHARED_MAX:
            break
        if type(value) in _CONTAINERS and len(value) > _ITEMS_MAX:
            continue
        # Unlike `getattr`, this runs no property, and triggers no lazy import.
        for part in gc.get_referents(value):
            if id(part) not in ids and _may_hold_services(part):
                ids.add(id(part))
                found.append(part)
    return ids


def _may_hold_services(value: Any) -> bool:
    kind = type(value)
    if issubclass(kind, _CONTAINERS + _HOLDERS):
        return True
    if kind is ModuleType:
        return _is_of_application(vars(value).get("__name__"))
    is_code = kind is FunctionType or issubclass(kind, type)
    return _is_of_application((value if is_code else kind).__module__)
