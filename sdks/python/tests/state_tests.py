"""Tests that a committed state is read back unchanged, including by the next version of
its actor.
"""

import dataclasses
import enum
import logging
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal, NamedTuple, Optional, TypedDict
from uuid import UUID, uuid4

import pytest
from google.protobuf.wrappers_pb2 import Int64Value
from pydantic import BaseModel, ConfigDict, Field, SecretStr, computed_field

from callboard import (
    CallError,
    Context,
    JsonActor,
    JsonNumber,
    ReadContext,
    action,
    json_type,
)
from callboard.testing import TestKit


class Size(enum.Enum):
    """An enum whose values are numbers."""

    SMALL = 1
    LARGE = 2


@dataclass(frozen=True)
class Cat:
    """One of two kinds of pet."""

    name: str
    lives: int = 9


@dataclass(frozen=True)
class Dog:
    """The other one."""

    name: str
    tricks: tuple[str, ...] = ()


class Point(NamedTuple):
    """A tuple with names."""

    x: int
    y: Decimal = Decimal("0.50")


class Visit(TypedDict, total=False):
    """A dict with types."""

    at: datetime
    guests: set[str]


class Account(BaseModel):
    """A model with the features whose default Pydantic output cannot be read back."""

    model_config = ConfigDict(strict=True, extra="forbid")

    owner: str = Field("", alias="accountOwner")
    token: SecretStr = SecretStr("")
    opened: datetime = datetime(2030, 1, 1, tzinfo=UTC)
    balance: Decimal = Decimal(0)

    @computed_field  # type: ignore[prop-decorator]
    @property
    def rich(self) -> bool:
        """Not stored."""
        return self.balance > 100


@dataclass
class Everything:
    """Types that people use."""

    votes: dict[int, int] = field(default_factory=dict)
    days: dict[date, list[time]] = field(default_factory=dict)
    sizes: set[Size] = field(default_factory=set)
    by_size: dict[Size, frozenset[UUID]] = field(default_factory=dict)
    pair: tuple[int, str] = (1, "x")
    took: timedelta = timedelta(0)
    raw: bytes = b""
    price: Decimal = Decimal("1.10")
    seen: Optional[datetime] = None  # noqa: UP045
    pet: Cat | Dog | None = None
    point: Point = field(default_factory=lambda: Point(1))
    visit: Visit = field(default_factory=Visit)
    account: Account = field(default_factory=lambda: Account(accountOwner=""))
    words: Counter[str] = field(default_factory=Counter)
    groups: defaultdict[str, list[int]] = field(default_factory=lambda: defaultdict(list))
    mode: Literal["a", "b"] = "a"
    number: int | float | str = 0
    note: str = None  # type: ignore[assignment]  # a common mistake
    anything: Any = None
    drawn: int = field(init=False, default=0)


_FULL = Everything(
    votes={7: 1, -3: 2**70},
    days={date(2030, 1, 2): [time(9, 30)]},
    sizes={Size.LARGE, Size.SMALL},
    by_size={Size.LARGE: frozenset({UUID(int=7)})},
    took=timedelta(days=-1, microseconds=5),
    raw=b"\x00\xff",
    price=Decimal("0.123456789012345678901234567890"),
    seen=datetime(2030, 1, 2, 3, 4, 5, 678901, tzinfo=timezone(timedelta(hours=2))),
    pet=Dog("rex", ("sit",)),
    point=Point(2, Decimal("1E+3")),
    visit={"at": datetime(2030, 1, 2), "guests": {"ada"}},
    account=Account(accountOwner="ada", token=SecretStr("t"), balance=Decimal("10.50")),
    words=Counter("abba"),
    groups=defaultdict(list, {"x": [1]}),
    number=1.0,
    anything={"ids": [12345678901234567890], "rate": JsonNumber("0.12345678901234567890")},
)


class ValueStore(JsonActor[Everything]):
    """Stores its argument."""

    @action
    async def keep(self, ctx: Context[Everything], name: str) -> None:
        """Copies one field of `_FULL` into the state."""
        setattr(ctx.state, name, getattr(_FULL, name))

    @action
    async def break_(self, ctx: Context[Everything], how: int) -> None:
        """Stores a value that would not survive a round trip."""
        _BROKEN[how][1](ctx.state)


@pytest.mark.parametrize("name", [one.name for one in dataclasses.fields(Everything)])
async def every_common_type_round_trips(name: str) -> None:
    kit = TestKit(ValueStore)
    await kit.call("keep", name)
    await kit.restart()
    kept, wanted = getattr(kit.state, name), getattr(_FULL, name)
    assert kept == wanted
    assert type(kept) is type(wanted)


def _put(name: str, value: Any) -> Callable[[Any], None]:
    return lambda state: setattr(state, name, value)


_BROKEN: list[tuple[str, Callable[[Any], None]]] = [
    (
        r"state.anything.cart.items\[1\].price: JSON cannot represent nan",
        _put("anything", {"cart": {"items": [{}, {"price": float("nan")}]}}),
    ),
    (
        r"state.anything.at: a datetime in untyped data .* isoformat\(\)",
        _put("anything", {"at": datetime(2030, 1, 1)}),
    ),
    ("state.anything: the key 7 is not a str", _put("anything", {7: 1})),
    (r"state.anything: a tuple .* list\(...\)", _put("anything", (1, 2))),
    ("state.anything.cat: a Cat in untyped data", _put("anything", {"cat": Cat("tom")})),
    ("state.votes: expected a dict", _put("votes", [1])),
    ("state.votes.x: expected a whole number", _put("votes", {"x": 1})),
    ("state.price: expected a Decimal, got 1.5", _put("price", 1.5)),
    ("state.raw: expected base64", _put("raw", "text")),
    ("state.pricce: Everything has no field pricce", _put("pricce", 1)),
    ("state.account.balance", lambda state: setattr(state.account, "balance", "much")),
    ("state.anything: coroutine was never awaited", lambda state: _forget(state)),
    ("state: it contains itself", lambda state: _loop(state)),
]


def _forget(state: Any) -> None:
    async def value() -> int:
        return 1

    state.anything = value()
    state.anything.close()


def _loop(state: Any) -> None:
    state.anything = []
    state.anything.append(state.anything)


@pytest.mark.parametrize("how", range(len(_BROKEN)))
async def a_value_that_does_not_round_trip_is_rejected_with_its_path(how: int) -> None:
    kit = TestKit(ValueStore)
    await kit.call("keep", "votes")
    with pytest.raises(CallError, match=_BROKEN[how][0]):
        await kit.call("break_", how)
    assert kit.state.votes == _FULL.votes
    assert kit.revision == 1


async def a_state_that_its_own_class_refuses_is_never_committed() -> None:
    @dataclass
    class Balance:
        cents: int = 0

        def __post_init__(self) -> None:
            if self.cents < 0:
                raise ValueError("overdrawn")

    class Purse(JsonActor[Balance]):
        @action
        async def add(self, ctx: Context[Balance], cents: int) -> int:
            ctx.state.cents += cents
            return ctx.state.cents

    kit = TestKit(Purse)
    await kit.call("add", 5)
    with pytest.raises(CallError, match="overdrawn"):
        await kit.call("add", -9)
    assert await kit.call("add", 1) == 6


class Money:
    """An application-defined type."""

    def __init__(self, text: str) -> None:
        self.amount, self.currency = text.split()

    def __str__(self) -> str:
        return f"{self.amount} {self.currency}"

    def __eq__(self, other: object) -> bool:
        return str(self) == str(other)

    def __hash__(self) -> int:
        return hash(str(self))


json_type(Money, write=str, read=Money)


async def a_registered_type_uses_its_custom_encoding() -> None:
    class Shop(JsonActor[dict[Money, list[Money]]]):
        @action
        async def sell(self, ctx: Context[dict[Money, list[Money]]], price: Money) -> Money:
            ctx.state.setdefault(price, []).append(price)
            return price

    kit = TestKit(Shop)
    assert await kit.call("sell", Money("5 EUR")) == "5 EUR"
    assert await kit.call("sell", Money("5 EUR")) == "5 EUR"
    assert kit.state == {Money("5 EUR"): [Money("5 EUR"), Money("5 EUR")]}


async def an_initial_state_is_stored_once_an_action_has_read_it() -> None:
    @dataclass
    class Named:
        id: str = field(default_factory=lambda: str(uuid4()))

    class Ticket(JsonActor[Named]):
        @action
        async def number(self, ctx: Context[Named]) -> str:
            return ctx.state.id

    kit = TestKit(Ticket)
    first = await kit.call("number")
    await kit.restart()
    assert await kit.call("number") == first


@dataclass
class OldItem:
    """The old version of an item."""

    sku: str
    count: int = 1


@dataclass
class OldOrder:
    """The old version of an order."""

    items: list[OldItem] = field(default_factory=list)
    paid: int = 0


class Order(JsonActor[OldOrder]):
    """The old version, which gets states that a newer one wrote."""

    @action
    async def pay(self, ctx: Context[OldOrder], amount: int) -> int:
        """Changes a field in place."""
        ctx.state.paid += amount
        return ctx.state.paid

    @action
    async def recount(self, ctx: Context[OldOrder]) -> None:
        """Replaces objects, and their order."""
        items = [dataclasses.replace(one, count=one.count + 1) for one in ctx.state.items]
        ctx.state = dataclasses.replace(ctx.state, items=items[::-1])

    @action
    async def clear(self, ctx: Context[OldOrder]) -> None:
        """Replaces the first item with a different one."""
        ctx.state.items = [OldItem("new")]

    @action
    async def look(self, ctx: Context[OldOrder]) -> int:
        """Changes nothing."""
        return ctx.state.paid


_NEWER = {
    "region": "eu",
    "items": [{"sku": "a", "count": 1, "gift": True}, {"sku": "b", "count": 2, "note": "x"}],
    "paid": 1,
    "total": 12345678901234567890,
}


async def a_turn_on_an_old_version_preserves_unknown_fields() -> None:
    kit = TestKit(Order, stored=_NEWER)
    await kit.call("pay", 4)
    assert kit.stored == {**_NEWER, "paid": 5}
    await kit.call("recount")
    assert kit.stored["region"] == "eu"
    assert kit.stored["items"] == [
        {"sku": "b", "count": 3, "note": "x"},
        {"sku": "a", "count": 2, "gift": True},
    ]
    await kit.call("clear")
    assert kit.stored["items"] == [{"sku": "new", "count": 1}]


@dataclass
class OldLine:
    """The old version of a line."""

    sku: str
    size: str


@dataclass
class OldCart:
    """The old version of a cart's state."""

    lines: list[OldLine]
    card: str = ""


class Cart(JsonActor[OldCart]):
    """The old version of a cart."""

    def initial(self) -> OldCart:
        return OldCart([])

    @action
    async def exchange(self, ctx: Context[OldCart], out: str) -> None:
        """Replaces a line with a different one."""
        lines = [one for one in ctx.state.lines if one.size != out]
        ctx.state.lines = [*lines, OldLine("shirt", "XL")]

    @action
    async def measure(self, ctx: Context[OldCart]) -> None:
        """Replaces each line by a changed copy."""
        ctx.state.lines = [dataclasses.replace(one, size=one.size + "!") for one in ctx.state.lines]


async def a_new_line_does_not_inherit_unknown_fields_by_sku() -> None:
    small = {"sku": "shirt", "size": "S"}
    noted = {"sku": "shirt", "size": "M", "note": "for anna"}
    for lines in ([small, noted], [{**small, "note": "for ben"}, noted]):
        kit = TestKit(Cart, stored={"lines": lines, "card": "x"})
        await kit.call("exchange", "M")
        assert kit.stored["lines"] == [lines[0], {"sku": "shirt", "size": "XL"}]
    kit = TestKit(Cart, stored={"lines": [{**small, "sku": "hat"}, noted], "card": "x"})
    await kit.call("measure")
    assert kit.stored["lines"][1] == {**noted, "size": "M!"}


async def a_turn_that_changed_nothing_writes_nothing() -> None:
    kit = TestKit(Order, stored={"region": "eu"})  # lacks this version's fields with defaults
    await kit.call("look")
    assert kit.stored == {"region": "eu"}


@dataclass
class Address:
    """The shape of version 2."""

    city: str = ""


class Person(JsonActor[Address], state_version=2):
    """A type whose states changed their shape."""

    @staticmethod
    def migrate(state: Any, from_version: int) -> Any:
        """The city was stored as `address` in version 0, and as `town` in version 1."""
        return {"city": state["address"] if from_version == 0 else state["town"]}

    @action(read_only=True)
    async def city(self, ctx: ReadContext[Address]) -> str:
        """Reads the state, which has always been migrated by this point."""
        return ctx.state.city

    @action
    async def move(self, ctx: Context[Address], city: str) -> None:
        """Writes the new shape."""
        ctx.state.city = city


@pytest.mark.parametrize(("old", "version"), [({"address": "Ulm"}, 0), ({"town": "Ulm"}, 1)])
async def an_old_state_is_migrated_before_other_code_sees_it(old: Any, version: int) -> None:
    kit = TestKit(Person, stored=old, stored_version=version)
    assert kit.state == Address("Ulm")
    assert await kit.call("city") == "Ulm"
    assert kit.stored == old
    await kit.call("move", "Bonn")
    assert (kit.stored, kit.stored_version) == ({"city": "Bonn"}, 2)


class Meter(JsonActor[Int64Value], state_version=1):
    """Its state was JSON."""

    @staticmethod
    def migrate(state: Any, from_version: int) -> Int64Value:
        """Makes the message."""
        return Int64Value(value=state["total"])

    @action
    async def add(self, ctx: Context[Int64Value], amount: int) -> int:
        """Changes a message."""
        ctx.state.value += amount
        return ctx.state.value


async def a_json_state_is_migrated_to_protobuf() -> None:
    kit = TestKit(Meter, stored={"total": 41})
    assert await kit.call("add", 0) == 41
    assert kit.stored == {"total": 41}
    assert await kit.call("add", 1) == 42
    assert (kit.stored, kit.stored_version) == (Int64Value(value=42), 1)
    await kit.restart()
    assert await kit.call("add", 1) == 43


_LOOKS = {"Order": "look", "Person": "city"}


async def an_unreadable_state_fails_every_action_and_is_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.ERROR)
    for kit in (
        TestKit(Order, "o1", stored={"paid": "much"}),
        TestKit(Person, "o1", stored={}, stored_version=3),
        TestKit(Person, "o1", stored={}, stored_version=1),
    ):
        caplog.clear()
        for name in ("$check", _LOOKS[kit.ref.actor_id.type]):
            with pytest.raises(CallError) as refused:
                await kit.call(name)
            assert (refused.value.reason, refused.value.code) == ("STATE_UNREADABLE", 13)
            assert not refused.value.from_actor
        assert f"{kit.ref.actor_id}: action $check (attempt 1) was not run" in caplog.text
    assert await TestKit(Order, stored={"paid": 1}).call("$check") is None


async def an_unknown_action_or_invalid_argument_is_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    kit = TestKit(Order, "o1")
    for name, argument, reason in (
        ("gone", None, "UNKNOWN_ACTION"),
        ("pay", "much", "INVALID_ARGUMENT_PAYLOAD"),
    ):
        with pytest.raises(CallError) as refused:
            await kit.call(name, argument)
        assert refused.value.reason == reason
        assert f"Order/o1: action {name} (attempt 1) was not run: {reason}" in caplog.text
