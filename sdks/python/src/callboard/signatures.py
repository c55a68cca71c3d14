"""Reads the parameters and annotations of the application's functions and classes.

Python evaluates all annotations of a function together. One name that only a type checker imports,
or that is defined later, must not make the others unreadable.
"""

import inspect
import types
import typing
from annotationlib import Format, get_annotations
from collections.abc import Callable
from typing import Any


def signature(function: Callable[..., Any]) -> inspect.Signature:
    """Like `inspect.signature`, but accepts unresolvable annotations."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def annotated_names(kind: type[Any]) -> list[str]:
    """Returns the names that the body of this class annotates."""
    return list(get_annotations(kind, format=Format.FORWARDREF))


def annotation(function: Any, name: str) -> Any:
    """Resolves one annotation of a function, or returns None if it has none. Raises NameError if
    that annotation is unresolvable.
    """
    raw_hints = get_annotations(function, format=Format.FORWARDREF)
    if name not in raw_hints:
        return None
    holder = types.SimpleNamespace(__annotations__={name: raw_hints[name]})
    hints = typing.get_type_hints(holder, inspect.unwrap(function).__globals__, include_extras=True)
    return hints[name]
