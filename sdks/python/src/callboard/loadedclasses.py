"""Finds a class by the name that a journal has stored. It never imports a module."""

import sys
import traceback
from typing import Any


def name_of(kind: type[Any]) -> str:
    """Returns `MODULE:QUALIFIED_NAME`."""
    return f"{kind.__module__}:{kind.__qualname__}"


def find(name: str, base: type[Any] = object) -> Any:
    """Returns the subclass of `base` with this name, or None. It may have moved to another module,
    if no other class has its name.
    """
    module, _, path = name.partition(":")
    found = in_module(name)
    if isinstance(found, type) and issubclass(found, base):
        return found
    # Each execution has its own copy of a class that is defined inside the workflow function.
    for frame, _ in traceback.walk_stack(sys._getframe()):
        found = frame.f_locals.get(path.rpartition(".")[2])
        if isinstance(found, type) and issubclass(found, base) and name_of(found) == name:
            return found
    kinds = namesakes(path, base)
    if exact := [kind for kind in kinds if kind.__module__ == module]:
        return exact[-1]
    return kinds[0] if len(kinds) == 1 else _parametrized(module, path)


def in_module(name: str) -> Any:
    """Returns the value that a loaded module has under this name, or None."""
    module, _, path = name.partition(":")
    found: Any = sys.modules.get(module)
    for part in path.split("."):
        found = getattr(found, "__dict__", {}).get(part)
    return found


def namesakes(path: str, base: type[Any]) -> list[type[Any]]:
    """Returns the subclasses of `base` with this qualified name, in any module."""
    return [kind for kind in _subclasses(base) if kind.__qualname__ == path]


def _parametrized(module: str, path: str) -> Any:
    """Pydantic creates a class such as `Page[Item]` at its first use, which may be in a step."""
    origin, bracket, rest = path.partition("[")
    if not bracket:
        return None
    generic, *arguments = [find(f"{module}:{one}") for one in (origin, *rest[:-1].split(", "))]
    is_known = hasattr(generic, "model_validate") and None not in arguments
    return generic[tuple(arguments)] if is_known else None


def _subclasses(base: type[Any]) -> list[type[Any]]:
    kinds = [base]
    seen: set[int] = set()
    for kind in kinds:
        subclasses: list[type[Any]] = type.__subclasses__(kind)
        kinds += [one for one in subclasses if id(one) not in seen]
        seen.update(map(id, subclasses))
    return kinds
