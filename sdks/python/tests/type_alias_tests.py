"""An alias from a `type` statement is read like the type for which it stands."""

from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest

from callboard.codec import JsonCodec, fill_payload
from callboard.protocol.callboard.type.v1.type_pb2 import Payload


@dataclass
class Book:
    published: date


type Shelf = list[Book]
type Page[T] = list[T]
type Swapped[V, K] = dict[K, V]
type Tree[T] = T | list[Tree[T]]

BOOK = Book(date(2020, 1, 2))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Shelf, [BOOK]),
        (Page[Book], [BOOK]),
        (Swapped[Book, int], {7: BOOK}),
        (Tree[Book], [BOOK, [BOOK]]),
    ],
)
def an_alias_restores_the_types_of_its_items(kind: Any, value: object) -> None:
    codec: JsonCodec[object] = JsonCodec(kind)
    payload = Payload()
    fill_payload(payload, codec, value)
    assert codec.decode(payload) == value
