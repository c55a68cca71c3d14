"""Compares stored protobuf bytes with a message type.

Protobuf parsers skip or truncate values that do not fit their field, without an error. A state
that was written with another schema would then be read, and stored again, with wrong values.
"""

import functools
from collections.abc import Iterable
from typing import Any

from google.protobuf import descriptor_pb2, empty_pb2
from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

#: The nesting limit, which is the same as the protobuf parser's.
DEPTH_MAX = 100

_VARINT, _FIXED64, _DELIMITED, _GROUP, _FIXED32 = 0, 1, 2, 3, 5
_WIRE_TYPES = {
    **dict.fromkeys((Field.TYPE_DOUBLE, Field.TYPE_FIXED64, Field.TYPE_SFIXED64), _FIXED64),
    **dict.fromkeys((Field.TYPE_FLOAT, Field.TYPE_FIXED32, Field.TYPE_SFIXED32), _FIXED32),
    **dict.fromkeys((Field.TYPE_STRING, Field.TYPE_BYTES, Field.TYPE_MESSAGE), _DELIMITED),
    Field.TYPE_GROUP: _GROUP,
}


class SchemaCheck:
    """The differences between stored bytes and a message descriptor."""

    def __init__(self, descriptor: Any, data: bytes) -> None:
        #: Descriptions of values that a parser would drop or change, each with its path.
        self.conflicts: list[str] = []
        #: Stored fields whose number is neither declared nor reserved.
        self.unknown: list[str] = []
        #: Unknown fields whose wire type matches a declared field that is unset. They may have been
        #: renumbered.
        self.moved: list[str] = []
        self._message(descriptor, data, "state", 0)

    @property
    def problem(self) -> str | None:
        """The reason why the parsed message may differ from the stored one, or None."""
        return next(iter(self.conflicts + self.moved), None)

    def _message(self, descriptor: Any, data: Any, path: str, depth: int) -> None:
        if depth > DEPTH_MAX:
            self.conflicts.append(f"{path} is nested more than {DEPTH_MAX} deep")
            return
        try:
            stored = _by_number(data)
        except DecodeError:
            self.conflicts.append(f"{path} is not stored as a message")
            return
        for number, values in stored.items():
            field = descriptor.fields_by_number.get(number)
            if field is not None:
                self._field(field, values, f"{path}.{field.name}", depth)
            elif not any(number in numbers for numbers in _reserved_ranges(descriptor)):
                self._unknown(descriptor, stored, number, path)
        for oneof in descriptor.oneofs:
            names = [field.name for field in oneof.fields if field.number in stored]
            if len(names) > 1:
                self.conflicts.append(f"{path} has {' and '.join(names)}, which share a oneof")

    def _unknown(
        self, descriptor: Any, stored: dict[int, list[Any]], number: int, path: str
    ) -> None:
        self.unknown.append(f"field {number} of {path}")
        wire_type = stored[number][0].wire_type
        for field in descriptor.fields:
            if field.number not in stored and _accepts(field, wire_type):
                self.moved.append(
                    f"{path} has a field {number}, which is neither declared nor reserved and may "
                    f"be {field.name} now (if it was removed, add `reserved {number};`)"
                )
                return

    def _field(self, field: Any, values: list[Any], path: str, depth: int) -> None:
        if len(values) > 1 and not _is_repeated(field):
            self.conflicts.append(f"{path} is stored as a list")
            return
        for value in values:
            if not _accepts(field, value.wire_type):
                self.conflicts.append(f"{path} is stored with another type")
                return
            if field.message_type is not None:
                self._message(field.message_type, value.data, path, depth + 1)
            elif not _holds(field, value.wire_type, value.data):
                self.conflicts.append(f"{path} has a stored value that its type cannot hold")
                return


def _by_number(data: Any) -> dict[int, list[Any]]:
    """Groups the fields of serialized bytes, or of an already parsed group, by field number."""
    fields: Any = data
    if isinstance(data, bytes):
        fields = UnknownFieldSet(empty_pb2.Empty.FromString(data))
    stored: dict[int, list[Any]] = {}
    for field in fields:
        stored.setdefault(field.field_number, []).append(field)
    return stored


@functools.lru_cache(1024)
def _reserved_ranges(descriptor: Any) -> list[range]:
    """Returns the reserved and extension ranges of a message."""
    proto = descriptor_pb2.DescriptorProto()
    descriptor.CopyToProto(proto)
    ranges: list[Any] = [*proto.reserved_range, *proto.extension_range]
    return [range(one.start, one.end) for one in ranges]


def _is_repeated(field: Any) -> bool:
    # protobuf 7 has only is_repeated, and protobuf 5 only label.
    repeated = getattr(field, "is_repeated", None)
    return bool(field.label == Field.LABEL_REPEATED if repeated is None else repeated)


def _accepts(field: Any, wire_type: int) -> bool:
    expected = _WIRE_TYPES.get(field.type, _VARINT)
    packed = wire_type == _DELIMITED and expected != _GROUP and _is_repeated(field)
    return wire_type == expected or packed


def _holds(field: Any, wire_type: int, data: Any) -> bool:
    """True if a scalar field can hold a stored value, or each value of a packed list."""
    if field.type == Field.TYPE_STRING:
        return bool(data.decode(errors="replace").encode() == data)
    expected = _WIRE_TYPES.get(field.type, _VARINT)
    if expected == _VARINT:
        numbers = [data] if wire_type == _VARINT else _varints(data)
        return all(_in_range(field, number % 2**64) for number in numbers)
    return wire_type == expected or len(data) % (8 if expected == _FIXED64 else 4) == 0


def _varints(data: bytes) -> Iterable[int]:
    number = shift = 0
    for byte in data:
        number |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            yield number
            number = shift = 0


def _in_range(field: Any, number: int) -> bool:
    signed = number - 2**64 if number >= 2**63 else number
    if field.type == Field.TYPE_BOOL:
        return number <= 1
    if field.type in (Field.TYPE_UINT32, Field.TYPE_SINT32):
        return number < 2**32
    if field.type == Field.TYPE_ENUM and getattr(field.enum_type, "is_closed", False):
        return signed in field.enum_type.values_by_number
    return field.type not in (Field.TYPE_INT32, Field.TYPE_ENUM) or -(2**31) <= signed < 2**31
