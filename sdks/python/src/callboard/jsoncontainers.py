"""JSON converters for containers: lists, sets, tuples, maps and unions."""

import typing
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from typing import Any, Literal, Union

from . import jsontext
from .errors import PayloadError, UnfitError
from .jsonconverters import ANY, Converter, Resolver, expected, shown, text_key, type_mismatch
from .jsontext import in_order, member
from .jsontimes import same_instant

_EXTRA = ("Required", "NotRequired", "ReadOnly", "Final")
#: Types that are decoded as a list. The abstract ones also accept a tuple for encoding.
_LISTS = (list, Sequence, Collection, Iterable)


def build(kind: Any, converter_for: Resolver) -> Converter | None:
    """Returns the converter for a container type, or None for other types."""
    origin = typing.get_origin(kind)
    args = typing.get_args(kind)
    if origin is None:
        return _bare(converter_for, kind)
    if origin is Union:
        return _union(converter_for, args)
    if origin is typing.Annotated or getattr(origin, "_name", None) in _EXTRA:
        return converter_for(args[0])
    if origin is Literal:
        return _literal(args)
    if not isinstance(origin, type):
        return ANY
    if origin is tuple and not (len(args) == 2 and args[1] is Ellipsis):
        return sequence(tuple, [converter_for(one) for one in args if one != ()])
    if issubclass(origin, Mapping):
        return _map(converter_for, origin, *args)
    if issubclass(origin, (list, tuple, deque, Set)) or origin in _LISTS:
        return _items(converter_for, origin, args[0])
    return None


def _bare(converter_for: Resolver, kind: Any) -> Converter | None:
    """Returns the converter for a container type without type arguments."""
    if not isinstance(kind, type):
        return None
    if hasattr(kind, "__total__") and issubclass(kind, dict):
        return _typed_dict(converter_for, kind)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        hints = typing.get_type_hints(kind, include_extras=True)
        return sequence(kind, [converter_for(hints.get(name, Any)) for name in kind._fields])
    if kind is dict or kind is Mapping:
        return Converter(_read_object, _write_object)
    if issubclass(kind, Mapping):
        return _map(converter_for, kind)
    if issubclass(kind, (list, tuple, deque, Set)) or kind in _LISTS:
        return _items(converter_for, kind, Any)
    return None


def _read_object(value: Any) -> Any:
    if not isinstance(value, dict):
        raise expected("an object", value)
    return value


def _write_object(value: Any) -> Any:
    if not isinstance(value, dict):
        raise type_mismatch("a dict", value)
    jsontext.check(value)
    return value


def _items(converter_for: Resolver, origin: Any, item: Any) -> Converter:
    converter = converter_for(item)
    loose = origin in (Sequence, Collection, Iterable)
    container = list if loose else set if origin is Set else origin
    takes: Any = (list, tuple) if loose else (set, frozenset) if origin is Set else origin
    unordered = issubclass(container, Set)

    def read(value: Any) -> Any:
        if not isinstance(value, list):
            raise expected("a list", value)
        items = _each(converter.read, value)
        return items if container is list else container(items)

    def write(value: Any) -> list[Any]:
        if not isinstance(value, takes):
            raise type_mismatch(f"a {container.__name__}", value)
        if getattr(value, "maxlen", None) is not None:
            raise UnfitError(
                f"{shown(value)} would be read back without its maxlen; use an unbounded deque, "
                "and call popleft() when it is too long"
            )
        written = _each(converter.write, value)
        return in_order(written) if unordered else written

    return Converter(read, write)


def sequence(kind: type[Any], items: Sequence[Converter]) -> Converter:
    """Returns the converter for a fixed-length tuple. For a named tuple, items that are missing at
    the end get their default values.
    """
    make: Callable[[list[Any]], Any] = tuple if kind is tuple else lambda found: kind(*found)
    least = len(items) - len(getattr(kind, "_field_defaults", ()))

    def read(value: Any) -> Any:
        if not isinstance(value, list) or not least <= len(value) <= len(items):
            raise expected(f"a list of {len(items)}", value)
        pairs = zip(items, value, strict=False)
        return make([_within(f"[{at}]", one.read, v) for at, (one, v) in enumerate(pairs)])

    def write(value: Any) -> list[Any]:
        if type(value) is not kind or len(value) != len(items):
            raise type_mismatch(f"a {kind.__name__} of {len(items)}", value)
        pairs = zip(items, value, strict=True)
        return [_within(f"[{at}]", one.write, v) for at, (one, v) in enumerate(pairs)]

    return Converter(read, write)


def _map(
    converter_for: Resolver, origin: Any, key_kind: Any = Any, value_kind: Any = Any
) -> Converter:
    if origin is Counter:
        value_kind = int
    keys, values = converter_for(key_kind), converter_for(value_kind)
    make = _map_maker(converter_for, origin, value_kind)
    read_key, write_key = keys.read_key, keys.write_key

    def read(value: Any) -> Any:
        if not isinstance(value, dict):
            raise expected("an object", value)
        if read_key is None:
            raise PayloadError(f"{shown(key_kind)} cannot be a key in JSON")
        entries = _pairs(read_key, values.read, value)
        return entries if make is None else make(entries)

    def write(value: Any) -> dict[str, Any]:
        if not isinstance(value, Mapping) or (make is None and type(value) not in (dict, origin)):
            raise type_mismatch("a dict", value)
        if make is not None and type(value) is not origin:
            raise type_mismatch(f"a {origin.__name__}", value)
        if write_key is None:
            raise UnfitError(
                f"{shown(key_kind)} cannot be a key in JSON; use str keys, or a list of pairs"
            )
        written = _pairs(write_key, values.write, value)
        if len(written) != len(value):
            raise UnfitError("two of its keys convert to the same JSON string")
        return written

    return Converter(read, write)


def _map_maker(
    converter_for: Resolver, origin: Any, value_kind: Any
) -> Callable[[dict[Any, Any]], Any] | None:
    """Returns a function that converts a decoded dict to the declared mapping type, or None if a
    plain dict is enough.
    """
    if origin is defaultdict:
        return lambda found: defaultdict(empty(converter_for, value_kind), found)
    return origin if origin in (Counter, OrderedDict, frozendict) else None


def empty(converter_for: Resolver, kind: Any) -> Callable[[], Any] | None:
    """Returns a factory for the empty value of a type, or None if there is no known factory."""
    origin = typing.get_origin(kind) or kind
    if origin is defaultdict:
        return lambda: converter_for(kind).read({})
    if origin is Union:
        return (lambda: None) if type(None) in typing.get_args(kind) else None
    if origin in (int, float, str, bool, list, dict, set):
        return typing.cast("Callable[[], Any]", origin)
    records = isinstance(kind, type) and (
        "__dataclass_fields__" in dir(kind) or hasattr(kind, "model_fields")
    )
    return kind if records else None


def _typed_dict(converter_for: Resolver, kind: Any) -> Converter:
    """Returns the converter for a TypedDict. Missing keys stay missing, and unknown
    keys are kept.
    """
    members: dict[str, Converter] = {}  # filled lazily, to support recursive types

    def known() -> dict[str, Converter]:
        if not members:
            hints = typing.get_type_hints(kind, include_extras=True)
            members.update({name: converter_for(hint) for name, hint in hints.items()})
        return members

    def read(value: Any) -> Any:
        if not isinstance(value, dict):
            raise expected(f"an object for {kind.__name__}", value)
        forms = known()
        return {
            name: _within(member(name), forms[name].read, item) if name in forms else item
            for name, item in value.items()
        }

    def write(value: Any) -> Any:
        if not isinstance(value, dict):
            raise type_mismatch("a dict", value)
        forms = known()
        return {
            _within(member(name), text_key, name): _within(
                member(name), forms.get(name, ANY).write, item
            )
            for name, item in value.items()
        }

    return Converter(read, write)


def _literal(args: tuple[Any, ...]) -> Converter:
    def of(value: Any) -> Any:
        # Compare the types too, because 1 == True although they are different literals.
        return next((one for one in args if one == value and type(one) is type(value)), _NONE)

    def read(value: Any) -> Any:
        literal = of(value)
        if literal is _NONE:
            raise expected("one of " + ", ".join(map(repr, args)), value)
        return literal

    def write(value: Any) -> Any:
        if of(value) is _NONE:
            raise type_mismatch("one of " + ", ".join(map(repr, args)), value)
        return value

    return Converter(read, write, read, write)


_NONE = object()


def _union(converter_for: Resolver, args: tuple[Any, ...]) -> Converter:
    converters = [converter_for(one) for one in args if one is not type(None)]
    optional = len(converters) < len(args)
    one = converters[0] if len(converters) == 1 else _either(converters)

    def read(value: Any) -> Any:
        return None if value is None and optional else one.read(value)

    def write(value: Any) -> Any:
        return None if value is None and optional else one.write(value)

    return Converter(read, write)


def _either(forms: list[Converter]) -> Converter:
    """Returns the converter for a union.

    Decoding picks the first type that would encode back to the same JSON, or else the type that
    drops the fewest fields.
    """

    def read(value: Any) -> Any:
        problems: list[Exception] = []
        best: tuple[int, Any] | None = None
        expected = jsontext.text(value)
        for one in forms:
            try:
                decoded = one.read(value)
                written = jsontext.text(one.write(decoded))
            except (PayloadError, UnfitError) as error:
                problems.append(error)
                continue
            if written == expected:
                return decoded
            lost = _count_missing(value, jsontext.loads(written))
            if best is None or lost < best[0]:
                best = (lost, decoded)
        if best is None:
            raise _union_error(problems)
        return best[1]

    def write(value: Any) -> Any:
        problems: list[str] = []
        for one in forms:
            try:
                written = one.write(value)
            except UnfitError as error:
                problems.append(str(error))
                continue
            back = read(written)
            if type(back) is type(value) and (back == value or same_instant(back, value)):
                return written
            problems.append(
                f"{shown(value)} would be read back as {type(back).__name__}; give the types a "
                "field that distinguishes them, such as kind: Literal[...]"
            )
        raise UnfitError("; ".join(problems))

    return Converter(read, write)


def _union_error(problems: list[Exception]) -> PayloadError:
    """Combines the errors with which the types of a union refused a value."""
    errors = [one if isinstance(one, PayloadError) else PayloadError(str(one)) for one in problems]
    refusal = PayloadError("; ".join(map(str, errors)))
    refusal._redacted_text = "; ".join(one._redacted() for one in errors)
    causes = (one._unexpected for one in errors if one._unexpected is not None)
    refusal._unexpected = next(causes, None)
    return refusal


def _count_missing(before: Any, after: Any) -> int:
    """Returns how many fields of `before` are missing from `after`."""
    if not isinstance(before, dict) or not isinstance(after, dict):
        return 0
    return sum(name not in after for name in before)


def _each(do: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
    try:
        return [do(one) for one in items]
    except PayloadError, UnfitError:  # repeat to find the failing index
        return [_within(f"[{at}]", do, one) for at, one in enumerate(items)]


def _pairs(
    key: Callable[[Any], Any], do: Callable[[Any], Any], items: Mapping[Any, Any]
) -> dict[Any, Any]:
    try:
        return {key(name): do(item) for name, item in items.items()}
    except PayloadError, UnfitError:
        return {
            _within(member(name), key, name): _within(member(name), do, item)
            for name, item in items.items()
        }


def _within(step: str, do: Callable[[Any], Any], value: Any) -> Any:
    try:
        return do(value)
    except (PayloadError, UnfitError) as error:
        error.within(step)
        raise
