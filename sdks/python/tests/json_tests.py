"""JSON for Python types."""

import enum
import os
import subprocess
import sys
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from types import MappingProxyType
from typing import Any, Literal, NamedTuple, Optional, TypedDict
from uuid import UUID

import pytest

from callboard import JsonCodec, PayloadError
from callboard.jsonvalue import dumps, dumps_reply, loads, reader


class Colour(enum.Enum):
    """An enum that is not a str or int, so the `json` module cannot serialize it."""

    RED = "red"


@dataclass
class Node:
    """A type that contains itself."""

    name: str
    children: list[Node] = field(default_factory=list)
    parent: Optional[str] = None  # noqa: UP045


class Point(TypedDict):
    """A dict at run time."""

    x: int


@dataclass
class Everything:
    """Has one field of each supported type."""

    flag: bool
    at: datetime
    day: date
    took: timedelta
    raw: bytes
    id: UUID
    price: Decimal
    colour: Colour
    mode: Literal["a", "b"]
    numbers: dict[int, float]
    pair: tuple[int, str]
    tags: set[str]
    many: tuple[int, ...]
    point: Point
    either: int | str | None
    node: Node
    anything: Any = None


_EVERYTHING = Everything(
    flag=True,
    at=datetime(2030, 1, 2, tzinfo=UTC),
    day=date(2030, 1, 2),
    took=timedelta(seconds=1.5),
    raw=b"\x00\xff",
    id=UUID(int=7),
    price=Decimal("1.10"),
    colour=Colour.RED,
    mode="b",
    numbers={1: 2.5},
    pair=(1, "x"),
    tags={"b", "a"},
    many=(1, 2),
    point={"x": 1},
    either="text",
    node=Node("root", [Node("leaf", parent="root")]),
)


def every_supported_type_round_trips_through_json() -> None:
    assert reader(Everything)(loads(dumps(_EVERYTHING))) == _EVERYTHING


def a_time_that_javascript_wrote_is_read() -> None:
    moment = datetime(2030, 1, 2, tzinfo=UTC)
    assert reader(datetime)("2030-01-02T00:00:00.000Z") == moment


def a_schema_may_gain_fields_that_the_other_side_does_not_know() -> None:
    assert reader(Node)({"name": "n", "colour": "red"}) == Node("n")


@pytest.mark.parametrize(
    ("kind", "value", "problem"),
    [
        (int, "1", "whole number"),
        (int, 1.5, "whole number"),
        (int, True, "whole number"),
        (str, 1, "text"),
        (Node, [], "object"),
        (Node, {}, "name"),
        (Node, {"name": "n", "children": [{"name": 1}]}, r"children\[0\].name"),
        (list[int], {"a": 1}, "list"),
        (dict[int, str], {"x": "y"}, "x: not JSON"),
        (tuple[int, str], [1], "list of 2"),
        (Literal["a"], "b", "one of 'a'"),
        (Colour, "blue", "Colour"),
        (datetime, "yesterday", "date and time"),
        (Optional[int], "x", "whole number"),  # noqa: UP045
    ],
)
def a_value_of_the_wrong_type_is_rejected_with_its_path(
    kind: Any, value: Any, problem: str
) -> None:
    with pytest.raises(PayloadError, match=problem):
        reader(kind)(value)


def a_value_that_json_cannot_represent_is_rejected_on_encoding() -> None:
    for value in (float("nan"), object(), {"x": float("inf")}, "\ud800"):
        with pytest.raises(TypeError, match="JSON"):
            dumps(value)
    for text in (b"{", b"\xff", b"[" * 100_000):
        with pytest.raises(PayloadError, match="not JSON"):
            loads(text)


def a_model_with_pydantics_interface_is_validated_and_dumped() -> None:
    class Model(NamedTuple):
        value: int

        @classmethod
        def model_validate(cls, value: Any) -> Model:
            return cls(value["value"] + 1)

    assert reader(Model)({"value": 1}) == Model(2)


@pytest.mark.parametrize("digits", [b"1", b"0.10000000000000000000001"])
def a_read_only_view_of_a_dict_is_written_like_the_dict(digits: bytes) -> None:
    view = MappingProxyType({"a": loads(digits)})
    codec: JsonCodec[Any] = JsonCodec(dict)
    assert codec.encode_exactly({"metadata": view}) == b'{"metadata":{"a":' + digits + b"}}"
    assert dumps_reply(view, Any) == b'{"a":' + digits + b"}"


_SET_ARGUMENT = """
from pydantic import BaseModel
from callboard import JsonCodec
from callboard.codec import any_payload

class Tags(BaseModel):
    names: set[str]
    pairs: dict[str, frozenset[tuple[str, int]]]

tags = Tags(names={*"abcdefgh"}, pairs={"x": frozenset((one, 1) for one in "abcdefgh")})
print(JsonCodec().encode(tags), any_payload(tags).data)
"""


def a_set_in_a_model_is_written_the_same_by_every_process() -> None:
    # If the order varied, a call that is retried after a crash would have different bytes under the
    # same idempotency key.
    found = {
        subprocess.run(
            [sys.executable, "-c", _SET_ARGUMENT],
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("1", "2", "3")
    }
    assert len(found) == 1
    assert '"names":["a","b","c"' in found.pop()
