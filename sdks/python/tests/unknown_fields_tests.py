"""Tests that unknown fields stay with their objects when older code changes a state."""

import pickle
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

import pytest
from pydantic import BaseModel, Field, RootModel
from typing_extensions import TypedDict

from callboard import Context, JsonActor, action
from callboard.testing import TestKit


@dataclass(frozen=True)
class Line:
    """The old version of a line. Its first field is not unique."""

    status: str
    number: int
    text: str = ""


@dataclass
class Doc:
    """The old version of a document."""

    lines: list[Line] = field(default_factory=list)


def _second_done(lines: list[Line]) -> list[Line]:
    made: list[Line] = pickle.loads(pickle.dumps(lines))  # copies, as a process pool would return
    made[1] = replace(made[1], status="done")
    return made


def _swapped(lines: list[Line]) -> list[Line]:
    return [replace(one, status={"new": "done", "done": "new"}[one.status]) for one in lines]


_ALL: dict[int, str | None] = {1: "ann", 2: "bob", 3: "cy"}

#: Each case is a change to the lines, and the expected approvers afterwards.
_CHANGES: list[tuple[Callable[[list[Line]], list[Line]], dict[int, str | None]]] = [
    (lambda lines: [replace(one) for one in lines if one.number != 1], {2: "bob", 3: "cy"}),
    (lambda lines: [replace(one) for one in reversed(lines)], _ALL),
    (lambda lines: [replace(one, status="done") for one in lines], _ALL),
    (_second_done, _ALL),
    (lambda lines: [*lines[1:], Line("new", 4, "t4")], {2: "bob", 3: "cy", 4: None}),
    (lambda lines: [Line("new", 4, "t4")], {4: None}),
]


@pytest.mark.parametrize("how", range(len(_CHANGES)))
async def every_list_item_keeps_its_unknown_fields(how: int) -> None:
    class Docs(JsonActor[Doc]):
        @action
        async def change(self, ctx: Context[Doc]) -> None:
            ctx.state.lines = _CHANGES[how][0](ctx.state.lines)

    lines = [
        {"status": "new", "number": number, "text": f"t{number}", "approved_by": who}
        for number, who in _ALL.items()
    ]
    kit = TestKit(Docs, stored={"lines": lines})
    await kit.call("change")
    approved = {one["number"]: one.get("approved_by") for one in kit.stored["lines"]}
    assert approved == _CHANGES[how][1]


async def an_item_does_not_inherit_unknown_fields_from_a_similar_item() -> None:
    class Docs(JsonActor[Doc]):
        @action
        async def swap(self, ctx: Context[Doc]) -> None:
            ctx.state.lines = _swapped(ctx.state.lines)

    first = {"status": "new", "number": 1, "text": "", "approved_by": "ann"}
    second = {"status": "done", "number": 2, "text": "", "approved_by": "bob"}
    kit = TestKit(Docs, stored={"lines": [first, second]})
    await kit.call("swap")
    approved = {one["number"]: one.get("approved_by") for one in kit.stored["lines"]}
    assert approved[1] in ("ann", None)
    assert approved[2] in ("bob", None)


@dataclass
class Item:
    """The old version of an item."""

    sku: str
    count: int = 1


@dataclass
class Order:
    """The old version of an order."""

    id: int
    items: list[Item]


async def an_item_does_not_inherit_unknown_fields_across_parents() -> None:
    class Orders(JsonActor[list[Order]]):
        @action
        async def recount(self, ctx: Context[list[Order]]) -> None:
            ctx.state = [
                Order(one.id, [replace(item, count=item.count + 1) for item in one.items])
                for one in reversed(ctx.state)
            ]

    def order(number: int, count: int) -> dict[str, Any]:
        hat = {"sku": "hat", "count": count, "note": f"{number}"}
        return {"id": number, "items": [hat, {"sku": "tie", "count": 7}]}

    kit = TestKit(Orders, stored=[order(1, 1), order(2, 2)])
    await kit.call("recount")
    notes = [(one["id"], [item.get("note") for item in one["items"]]) for one in kit.stored]
    assert notes == [(2, ["2", None]), (1, ["1", None])]


@dataclass(frozen=True)
class Tag:
    """The old version of a tag."""

    name: str


class TagModel(BaseModel):
    """A tag as a Pydantic model."""

    name: str


class TagDict(TypedDict):
    """A tag as a TypedDict."""

    name: str


@dataclass
class InSet:
    """Tags in a set."""

    title: str = ""
    tags: set[Tag] = field(default_factory=set)


class InRoot(BaseModel):
    """Tags in a model that is a list."""

    title: str = ""
    tags: RootModel[list[TagModel]] = Field(default_factory=lambda: RootModel[list[TagModel]]([]))


class InDicts(BaseModel):
    """Tags that Pydantic converts to dicts."""

    title: str = ""
    tags: list[TagDict] = []


@pytest.mark.parametrize("state", [InSet, InRoot, InDicts])
async def all_unknown_fields_are_kept_in_sets_and_typed_dicts(state: Any) -> None:
    class Notes(JsonActor[state]):
        @action
        async def rename(self, ctx: Context[Any], title: str) -> None:
            ctx.state.title = title

    tags = [{"name": "x", "colour": "red"}, {"name": "a", "colour": "sky"}]
    kit = TestKit(Notes, stored={"title": "a", "tags": tags})
    await kit.call("rename", "b")
    assert sorted(kit.stored["tags"], key=lambda one: str(one["name"])) == tags[::-1]


@dataclass
class Part:
    """The old version of a part."""

    number: int = 0
    text: str = ""
    status: str = "new"


@dataclass
class Machine:
    """The old version of a machine."""

    current: Part = field(default_factory=Part)
    spare: dict[str, Part] = field(default_factory=dict)


async def a_replacement_object_does_not_inherit_unknown_fields() -> None:
    class Machines(JsonActor[Machine]):
        @action
        async def exchange(self, ctx: Context[Machine], text: str) -> None:
            ctx.state.current = pickle.loads(pickle.dumps(Part(2, text)))
            ctx.state.spare["a"] = Part(2, text)

    part = {"number": 1, "text": "one", "status": "new", "approved_by": "ann"}
    for text, approved in (("two", None), ("one", "ann")):
        kit = TestKit(Machines, stored={"current": part, "spare": {"a": part}})
        await kit.call("exchange", text)
        assert kit.stored["current"].get("approved_by") == approved
        assert kit.stored["spare"]["a"].get("approved_by") == approved
