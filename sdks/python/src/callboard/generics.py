"""Resolves the type variables in generic dataclasses and aliases."""

import dataclasses
import typing
from typing import Any, TypeVar

from .signatures import annotated_names


def field_types(kind: Any) -> dict[str, Any]:
    """Returns the annotations of a class such as `Page[Book]`, with its type arguments substituted.
    A variable without an argument is left unchanged.
    """
    cls = typing.get_origin(kind) or kind
    hints = typing.get_type_hints(cls, include_extras=True)
    arguments = _arguments(kind)
    # Resolve each field with the type arguments of the class that declares it. One variable can
    # differ between classes: in `class Shelf(Page[list[T]])`, Page's T is a list of Shelf's T.
    owners = {name: one for one in reversed(cls.__mro__) for name in annotated_names(one)}
    return {
        name: _substituted(hint, arguments.get(owners.get(name), {}))
        for name, hint in hints.items()
    }


def is_alias(kind: Any) -> bool:
    """Returns whether a `type` statement has defined the type, which may have arguments."""
    return isinstance(typing.get_origin(kind) or kind, typing.TypeAliasType)


def aliased(kind: Any) -> Any:
    """Returns the type for which an alias such as `Pair[int]` stands."""
    alias = typing.get_origin(kind) or kind
    arguments = dict(zip(alias.__type_params__, typing.get_args(kind), strict=False))
    return _substituted(alias.__value__, arguments)


def _arguments(kind: Any) -> dict[Any, dict[Any, Any]]:
    """Returns the value of each type variable, for the class and for each of its bases."""
    cls = typing.get_origin(kind) or kind
    variables = getattr(cls, "__parameters__", ())
    bindings = {}
    if all(isinstance(one, TypeVar) for one in variables):  # a TypeVarTuple takes several arguments
        bindings = dict(zip(variables, typing.get_args(kind), strict=False))
    by_class = {cls: bindings}
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        if dataclasses.is_dataclass(typing.get_origin(base) or base):
            by_class = {**_arguments(_substituted(base, bindings)), **by_class}
    return by_class


def _substituted(hint: Any, arguments: dict[Any, Any]) -> Any:
    if isinstance(hint, TypeVar):
        return arguments.get(hint, hint)
    # Leave a bare generic class, such as `Page`, unchanged. It has `__parameters__` too, but they
    # are unrelated to the variables that are being substituted.
    variables = getattr(hint, "__parameters__", ()) if typing.get_origin(hint) else ()
    if not any(one in arguments for one in variables):
        return hint
    return hint[tuple(arguments.get(one, one) for one in variables)]
