"""Notices that a deploy has renamed the class or a field of a stored error.

A class can be absent without a deploy: it may be local, or in a module that only a step imports.
The journal therefore describes only the classes that every process of the same code would find.
"""

import dis
import importlib.util
import inspect
import itertools
import sys
from collections.abc import Iterable, Iterator
from typing import Any

from . import loadedclasses
from .signatures import annotated_names

#: The top-level packages that were imported before a step could change the import path.
_startup_packages: set[str] = set()


def remember_packages() -> None:
    """Notes the packages that are imported when the first host with workflows is created."""
    if not _startup_packages:
        _startup_packages.update(name.partition(".")[0] for name in sys.modules.copy())


def describe_classes(kinds: Iterable[type[Any]]) -> dict[str, Any]:
    """Returns the entry `declared` of a stored error."""
    declared = {}
    for kind in kinds:
        name = loadedclasses.name_of(kind)
        package = kind.__module__.partition(".")[0]
        is_early = package in _startup_packages and package not in sys.stdlib_module_names
        if is_early and loadedclasses.in_module(name) is kind:
            others = loadedclasses.namesakes(kind.__qualname__, Exception)
            modules = sorted({one.__module__ for one in others} - {kind.__module__})
            declared[name] = {"fields": sorted(_fields(kind)), "namesakes": modules}
    return declared


def find_change(stored: dict[str, Any]) -> str | None:
    """Describes a renamed class or field of the error, or of an error inside it."""
    return next(filter(None, map(_find_own_change, _errors(stored))), None)


def forget_classes(stored: dict[str, Any]) -> None:
    """Marks an error of another application, whose classes only share names with those here."""
    for error in _errors(stored):
        error.pop("declared", None)


def _errors(stored: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield stored
    for field in stored["fields"].values():
        if isinstance(field, dict):
            for nested in [field["error"]] if "error" in field else field.get("errors", ()):
                yield from _errors(nested)


def _find_own_change(stored: dict[str, Any]) -> str | None:
    for name in stored["python"] if stored.get("declared") else ():
        kind = loadedclasses.find(name, Exception)
        before = stored["declared"].get(name)
        if before is not None and _is_loaded_or_removed(name.partition(":")[0]):
            is_namesake = kind is not None and kind.__module__ in before["namesakes"]
            if kind is None or (is_namesake and loadedclasses.in_module(name) is not kind):
                return (
                    f"a stored error has the class {name}, which no longer exists, so a handler "
                    "may have missed it; if you have renamed or moved the class, keep the old "
                    "name in its module as an alias until its runs have finished"
                )
            return _find_renamed_field(kind, set(before["fields"]), stored["fields"].keys())
        if kind is not None:
            break
    return None


def _find_renamed_field(kind: type[Any], before: set[str], stored: Iterable[str]) -> str | None:
    now = _fields(kind)
    # A property can translate between the old name and the new one.
    removed = [
        name
        for name in sorted((before - now).intersection(stored))
        if not getattr(getattr(kind, name, None), "fset", None)
    ]
    added = sorted((now - before).difference(stored))
    if not removed or not added:
        return None
    return (
        f"a stored {kind.__name__} has the field {removed[0]!r}, which its class no longer has, "
        f"and lacks the field {added[0]!r}; if you have renamed the field, keep the old name as a "
        "property with a setter until its runs have finished"
    )


def _fields(kind: type[Any]) -> set[str]:
    """Returns the names that a class annotates, gives a default, or assigns in `__init__`."""
    names: set[str] = set()
    for base in kind.__mro__:
        if base.__module__.partition(".")[0] in ("builtins", __package__):
            continue
        members = vars(base)
        names.update(annotated_names(base))
        names.update(name for name, member in members.items() if not callable(member))
        if inspect.isfunction(init := inspect.unwrap(members.get("__init__", object))):
            code = dis.get_instructions(init)
            names.update(one.argval for one in code if one.opname == "STORE_ATTR")
    return {
        name
        for name in names
        if not (name.startswith("__") or name.isupper())
        and not isinstance(getattr(kind, name, None), property)
    }


def _is_loaded_or_removed(module: str) -> bool:
    """Returns False for a module that a step may still import. It imports nothing."""
    for name in itertools.accumulate(module.split("."), "{}.{}".format):
        if (loaded := sys.modules.get(name)) is None:
            try:
                return importlib.util.find_spec(name) is None
            except ImportError:  # The parent is no longer a package.
                return True
        # A step's thread may be in the middle of the import.
        if getattr(getattr(loaded, "__spec__", None), "_initializing", False):
            return False
    return True
