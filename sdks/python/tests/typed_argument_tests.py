"""Generic dataclasses and unions of records arrive as they were written, or are refused."""

from dataclasses import dataclass, field
from datetime import date
from typing import Any, Generic, TypedDict, TypeVar

import pytest
from pydantic import BaseModel

from callboard import Context, JsonActor, JsonCodec, UnfitError, action
from callboard.jsonvalue import loads, reader
from callboard.testing import TestKit

T = TypeVar("T")


@dataclass
class Book:
    title: str


@dataclass
class Dvd:
    title: str


@dataclass
class Page(Generic[T]):
    items: list[T] = field(default_factory=list)
    first: T | None = None
    following: Page[T] | None = None


@dataclass
class Shelf(Page[list[T]], Generic[T]):
    label: T | None = None


@dataclass
class Calendar(Shelf[date]):
    unrelated: Page = field(default_factory=Page)  # type: ignore[type-arg]


DAY = date(2027, 1, 1)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Page[Book], Page([Book("Emma")], Book("Up"), Page([Book("Kim")]))),
        (Page[Page[date]], Page([Page([DAY])])),
        (Shelf[date], Shelf([[DAY]], label=DAY)),
        (Calendar, Calendar([[DAY]], label=DAY, unrelated=Page(["text"]))),
        (Page, Page([{"title": "Emma"}])),
    ],
)
def a_generic_dataclass_is_read_with_its_type_arguments(kind: Any, value: Any) -> None:
    codec: JsonCodec[Any] = JsonCodec(kind)
    assert reader(kind)(loads(codec.encode(value))) == value
    assert codec.encode_exactly(value) == codec.encode(value)


class Library(JsonActor[Page[Book]]):
    @action
    async def swap(self, ctx: Context[Page[Book]], page: Page[Book]) -> str:
        before, ctx.state = ctx.state, page
        return repr(before.items)

    @action
    async def lend(self, ctx: Context[Page[Book]], item: Book | Dvd) -> str:
        return repr(item)


async def a_generic_argument_can_be_stored_in_a_generic_state() -> None:
    kit = TestKit(Library)
    await kit.call("swap", Page([Book("Emma")]))
    await kit.restart()
    assert await kit.call("swap", Page()) == "[Book(title='Emma')]"


async def a_typed_caller_cannot_send_a_record_that_would_arrive_as_another() -> None:
    @dataclass
    class CallersBook:
        title: str

    kit = TestKit(Library)
    with pytest.raises(UnfitError, match="would arrive as Book"):
        await kit.call("lend", Dvd("Up"))
    for book in (Book("Up"), {"title": "Up"}, CallersBook("Up")):
        assert await kit.call("lend", book) == "Book(title='Up')"


class Loan(BaseModel):
    item: Book | Dvd


class Basket(TypedDict):
    item: Book | Dvd


@pytest.mark.parametrize(
    ("kind", "value", "path"),
    [
        (Page[Book | Dvd], Page([Book("Emma"), Dvd("Up")]), ".items[1]"),
        (Loan, Loan(item=Dvd("Up")), ".item"),
        (Basket, {"item": Dvd("Up")}, ".item"),
    ],
)
def a_nested_record_is_refused_with_its_path(kind: Any, value: Any, path: str) -> None:
    with pytest.raises(UnfitError) as raised:
        JsonCodec[Any](kind).encode(value)
    assert raised.value.path == path


def an_argument_that_is_no_record_is_still_converted_by_a_union() -> None:
    assert JsonCodec[Any](str | date | Book).encode(DAY) == b'"2027-01-01"'
