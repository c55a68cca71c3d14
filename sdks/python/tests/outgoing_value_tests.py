"""Replies, arguments, messages and log entries are checked like states."""

import copy
import math
import pickle
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from pydantic import BaseModel

from callboard.codec import JsonCodec, ReplyCodec, any_payload, message_payload
from callboard.jsontimes import format_datetime, parse_datetime


@dataclass
class Book:
    title: str


@dataclass
class Dvd:
    title: str


@dataclass
class Slug:
    title: str

    def __post_init__(self) -> None:
        self.slug = self.title.lower()


class Reading(BaseModel):
    value: float


class Lease(BaseModel):
    term: timedelta = timedelta(days=400)
    note: str = "P1Y"
    scans: list[bytes] = []


#: The encoders of an argument, a reply with and without a type, a log entry and a channel message.
ENCODERS: list[Callable[[Any], Any]] = [
    JsonCodec[Any]().encode,
    ReplyCodec[Any](list[Book]).encode,
    ReplyCodec[Any]().encode,
    any_payload,
    message_payload,
]


@pytest.mark.parametrize("encode", ENCODERS)
def an_attribute_that_would_be_lost_is_refused_with_its_path(encode: Callable[[Any], Any]) -> None:
    book: Any = Book("Emma")
    book.price = 5
    with pytest.raises(TypeError, match=r"\[0\]\.price.*Book has no field price"):
        encode([book])


@pytest.mark.parametrize("encode", ENCODERS)
def an_attribute_that_the_constructor_restores_is_accepted(encode: Callable[[Any], Any]) -> None:
    written = encode([Slug("Emma")])
    assert getattr(written, "data", written) == b'[{"title":"Emma"}]'


@pytest.mark.parametrize("encode", ENCODERS)
def a_nan_in_a_model_is_refused(encode: Callable[[Any], Any]) -> None:
    with pytest.raises(TypeError, match=r"\[0\]\.value"):
        encode([Reading(value=math.nan)])


@pytest.mark.parametrize("encode", ENCODERS)
def a_long_duration_in_a_model_is_written_without_years(encode: Callable[[Any], Any]) -> None:
    written = encode([Lease()])
    assert getattr(written, "data", written) == b'[{"term":"PT9600H","note":"P1Y","scans":[]}]'


@pytest.mark.parametrize("encode", ENCODERS)
def a_model_with_binary_data_is_refused_with_the_path(encode: Callable[[Any], Any]) -> None:
    with pytest.raises(TypeError, match=r"\[0\]\.scans\[1\].*ser_json_bytes"):
        encode([Lease(scans=[b"text", b"\xff"])])


def a_reply_that_would_arrive_as_another_record_of_its_union_is_refused() -> None:
    codec = ReplyCodec[Any](Book | Dvd)
    assert codec.encode(Book("Emma")) == b'{"title":"Emma"}'
    with pytest.raises(TypeError, match="would arrive as Book"):
        codec.encode(Dvd("Emma"))


def a_timestamp_keeps_its_nanoseconds_until_it_is_changed() -> None:
    text = "2026-12-18T09:30:00.000000917Z"
    read = parse_datetime(text)
    assert type(read) is datetime
    assert (read.tzinfo, read.tzname()) == (UTC, "UTC")
    for same in (read, copy.deepcopy(read), pickle.loads(pickle.dumps(read))):
        assert format_datetime(same) == text
    assert format_datetime(read + timedelta(hours=1)) == "2026-12-18T10:30:00Z"
