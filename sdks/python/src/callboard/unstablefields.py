"""Finds the fields whose values do not survive the journal."""

import dataclasses
import functools
from collections.abc import Callable, Iterable, Iterator
from datetime import date
from itertools import islice
from typing import Any, NamedTuple, Union, get_args, get_origin
from uuid import UUID

from . import jsontext
from .clockreads import reads_clock
from .signatures import annotated_names
from .unknownfields import aliases_of
from .valuedetails import COMPARED_TYPES, PLAIN_TYPES, is_model, parts_of

_CLASSES_CACHED_MAX = 1_024
#: Limits the cost for a long list, whose items all have the same type.
_ITEMS_MAX = 100
_EMPTY_FACTORIES = (list, dict, set, tuple, frozenset, str, int)

_Path = tuple[Any, ...]


class _Fields(NamedTuple):
    #: The fields with a default factory that may return a new value each time.
    generated: tuple[str, ...] = ()
    #: The generated fields whose factory reads the clock.
    timed: tuple[str, ...] = ()
    #: The fields that a model's JSON lacks.
    hidden: tuple[str, ...] = ()
    #: True if the class runs its own code after decoding, which may generate any field.
    has_hooks: bool = False
    aliases: frozenset[str] = frozenset()
    #: True if a validator gets the whole JSON object, and so may read a field under another name.
    may_rename: bool = False


def find_generated(value: object, decode: Callable[[], object], data: bytes) -> str | None:
    """Names a field whose default differs when the value is decoded from `data` again."""
    decode = functools.cache(decode)
    sent = functools.cache(lambda: jsontext.loads(data))
    for path, record in _records(value, ()):
        fields = _fields_of(record.__class__)
        for name in fields.timed:
            if _is_omitted(value, sent(), (*path, name)):
                return f"{type(record).__name__}.{name}"
        for name in fields.generated:
            is_unset = is_model(record) and name not in record.model_fields_set
            # Today's date changes only in a later replay.
            is_today = is_unset and isinstance(getattr(record, name, None), date)
            if is_today or differs(record, _at(decode(), path), name):
                return f"{type(record).__name__}.{name}"
        for name in (*parts_of(record), *fields.hidden) if fields.has_hooks else ():
            is_scalar = isinstance(getattr(record, name, None), (*COMPARED_TYPES, UUID))
            if is_scalar and differs(record, _at(decode(), path), name):
                return f"{type(record).__name__}.{name}"
    return None


def find_changed(
    value: object, decode: Callable[[], object], *, hidden: bool = False
) -> str | None:
    """Names a field that has another value after decoding, for example because a validator has
    converted it again. With `hidden`, the excluded and private fields of models count too.
    """
    decode = functools.cache(decode)
    try:
        for path, record in _records(value, ()):
            other = _at(decode(), path)
            kind: Any = type(record)
            if not isinstance(other, kind):
                continue
            parts = parts_of(record)
            names = [name for name, part in parts.items() if isinstance(part, COMPARED_TYPES)]
            for name in (*names, *(_fields_of(kind).hidden if hidden else ())):
                if differs(record, other, name):
                    return f"{kind.__name__}.{name}"
    except Exception:  # The reader of the value gets this error.
        pass
    return None


def find_ignored(stored: object, current: object, value: object) -> Iterator[str]:
    """Names each field of the stored JSON that `value` has not read. `current` is its JSON."""
    classes = [_fields_of(kind) for kind in {it.__class__ for _, it in _records(value, ())}]
    for name in find_renamed(stored, current, True, any(it.may_rename for it in classes)):
        if not any(name in it.aliases for it in classes):
            yield name


def find_renamed(
    stored: object, current: object, counts_removed: bool, may_rename: bool = True
) -> Iterator[str]:
    """Names each field of the stored JSON whose value was not read. Without `counts_removed`, its
    object must also have a new field. `current` is the JSON of the decoded value.
    """
    pairs: Iterable[tuple[object, object]] = ()
    if isinstance(stored, list) and isinstance(current, list):
        pairs = zip(stored, current, strict=False)
    elif isinstance(stored, dict) and isinstance(current, dict):
        added = [value for name, value in current.items() if name not in stored]
        for name, value in stored.items() if added or counts_removed else ():
            # An alias puts the value into a new field.
            if name not in current and value is not None and not (may_rename and value in added):
                yield str(name)
        pairs = ((value, current[name]) for name, value in stored.items() if name in current)
    for pair in pairs:
        yield from find_renamed(*pair, counts_removed, may_rename)


def find_undeclared(kind: Any, value: Any, counts_removed: bool = False) -> Iterator[str]:
    """Names each key that a `TypedDict` has kept but does not declare. Without `counts_removed`,
    it must also lack a key.
    """
    if isinstance(value, dict) and hasattr(kind, "__optional_keys__"):
        if counts_removed or (kind.__optional_keys__ | kind.__required_keys__) - value.keys():
            declared = annotated_names(kind)
            yield from (key for key in value if key not in declared)
    elif arguments := get_args(kind):
        is_union = get_origin(kind) is Union
        for part in [value] if is_union else islice(parts_of(value).values(), _ITEMS_MAX):
            for argument in arguments:
                yield from find_undeclared(argument, part, counts_removed)


@functools.lru_cache(_CLASSES_CACHED_MAX)
def _fields_of(kind: Any) -> _Fields:
    if dataclasses.is_dataclass(kind):
        factories = {field.name: field.default_factory for field in dataclasses.fields(kind)}
        has_hooks = hasattr(kind, "__post_init__")
        return _Fields(_generated(factories), _timed(factories), has_hooks=has_hooks)
    fields = kind.model_fields
    excluded = (name for name, field in fields.items() if field.exclude)
    factories = {name: field.default_factory for name, field in fields.items()}
    validators = kind.__pydantic_decorators__
    hooks = (kind.__pydantic_post_init__, validators.model_validators, validators.field_validators)
    return _Fields(
        _generated(factories),
        _timed(factories),
        hidden=(*excluded, *kind.__private_attributes__),
        has_hooks=any(hooks),
        aliases=frozenset(aliases_of(kind)),
        may_rename=any(it.info.mode != "after" for it in validators.model_validators.values()),
    )


def _generated(factories: dict[str, Any]) -> tuple[str, ...]:
    return tuple(
        name for name, it in factories.items() if callable(it) and it not in _EMPTY_FACTORIES
    )


def _timed(factories: dict[str, Any]) -> tuple[str, ...]:
    return tuple(name for name, factory in factories.items() if reads_clock(factory))


def _is_omitted(value: Any, sent: Any, path: _Path) -> bool:
    """Returns whether the sender has omitted a field, or a record that contains it."""
    for key in path:
        if is_model(value):
            if key not in value.model_fields_set:
                return True
        elif dataclasses.is_dataclass(value) and isinstance(sent, dict) and key not in sent:
            return True
        if not getattr(value, "__pydantic_root_model__", False):
            sent = sent.get(str(key)) if isinstance(sent, dict) else _at(sent, (key,))
        value = _at(value, (key,))
    return False


def _records(value: Any, path: _Path) -> Iterator[tuple[_Path, Any]]:
    if is_model(value) or dataclasses.is_dataclass(type(value)):
        yield path, value
    for key, part in parts_of(value).items():
        if type(part) not in PLAIN_TYPES:
            yield from _records(part, (*path, key))


def _at(value: Any, path: _Path) -> object:
    for key in path:
        is_item = isinstance(value, (list, tuple)) and key in range(len(value))
        value = value[key] if is_item else parts_of(value).get(key)
    return value


def differs(record: object, other: object, name: str) -> bool:
    """Returns whether two records have other data in a field."""
    value: Any = getattr(record, name, None)
    # An object without its own equality, such as a lock or a client, is not data.
    if value is not None and value.__class__.__eq__ is object.__eq__:
        return False
    try:
        return bool(value != getattr(other, name, None))
    except TypeError, ValueError:  # An array compares item by item.
        return False
