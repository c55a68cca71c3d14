"""A state that was written with another schema is migrated from its bytes, or refused."""

from dataclasses import dataclass, field
from typing import Any, TypedDict

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format
from google.protobuf.struct_pb2 import Struct
from pydantic import BaseModel

from callboard import CallError, Context, JsonActor, action
from callboard.testing import TestKit


def _message(*fields: str, rest: str = "") -> Any:
    """A version of the message shop.State. Each field is "[repeated] TYPE NAME NUMBER"."""
    declared = []
    for one in fields:
        *label, kind, name, number = one.split()
        declared.append(
            f"field {{ name: '{name}' number: {number} type: TYPE_{kind.upper()} "
            + ("label: LABEL_REPEATED " if label == ["repeated"] else "label: LABEL_OPTIONAL ")
            + ("oneof_index: 0 " if label == ["oneof"] else "")
            + ("type_name: '.shop.State' }" if kind == "message" else "}")
        )
    text = (
        "name: 'shop.proto' package: 'shop' syntax: 'proto3' message_type "
        f"{{ name: 'State' {' '.join(declared)} {rest} }}"
    )
    pool = descriptor_pool.DescriptorPool()
    pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.State"))


def _actor(state: Any, version: int = 1, **migrations: Any) -> Any:
    class Item(JsonActor[Any]):
        state_type = state

        @action
        async def look(self, ctx: Context[Any]) -> None:
            pass

    members = {name: staticmethod(one) for name, one in migrations.items()}
    return type("Item", (Item,), members, state_version=version)


async def _refusal(kit: TestKit[Any, Any], name: str) -> str:
    with pytest.raises(CallError) as refused:
        await kit.call(name)
    assert refused.value.reason == "STATE_UNREADABLE"
    return refused.value.message


_TEXT = _message("string price 1", "string title 2")
_NUMBER = _message("int64 price 1", "string title 2")
_ONEOF = _message("oneof string price 1", "oneof string title 2", rest="oneof_decl { name: 'o' }")


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        (_TEXT(price="12", title="Chair"), _NUMBER, "state.price is stored with another type"),
        (_NUMBER(price=2**40), _message("int32 price 1"), "state.price has a stored value"),
        (_NUMBER(price=2), _message("bool price 1"), "state.price has a stored value"),
        (_message("bytes price 1")(price=b"\xff"), _TEXT, "state.price has a stored value"),
        (_message("repeated string price 1")(price=["a", "b"]), _TEXT, "stored as a list"),
        (
            _message("repeated int64 price 1")(price=[1, 2**40]),
            _message("repeated int32 price 1"),
            "state.price has a stored value",
        ),
        (_TEXT(price="12", title="Chair"), _ONEOF, "price and title, which share a oneof"),
        (_TEXT(price="12"), _message("string price 3"), "may be price now"),
        (
            _message("string price 1", "message part 2")(part={"price": "12"}),
            _message("int64 price 1", "message part 2"),
            "state.part.price is stored with another type",
        ),
    ],
)
async def a_message_that_would_be_misread_is_refused(old: Any, new: Any, said: str) -> None:
    for actor in (_actor(new, migrate=lambda state, version: state), _actor(new)):
        message = await _refusal(TestKit(actor, stored=old), "look")
        assert said in message and "migrate_bytes" in message
    await _refusal(TestKit(_actor(new, version=0), stored=old), "$check")


@pytest.mark.parametrize(
    "new",
    [
        _message("int64 price 1", "string name 2", "string note 3"),
        _message("int32 price 1", "repeated string title 2"),
        _message("int64 price 1", "string note 3", rest="reserved_range { start: 2 end: 3 }"),
    ],
)
async def a_compatible_message_goes_to_migrate(new: Any) -> None:
    def migrate(state: Any, version: int) -> Any:
        state.price *= 100
        return state

    kit = TestKit(_actor(new, migrate=migrate), stored=_NUMBER(price=-12, title="Chair"))
    await kit.call("$check")
    assert kit.state.price == -1200


async def a_message_with_maps_and_oneofs_fits_its_own_schema() -> None:
    stored = Struct()
    stored.update({"a": [1.5, None, True], "b": {"c": "é"}})
    kit = TestKit(_actor(Struct, migrate=lambda state, version: state), stored=stored)
    await kit.call("$check")
    assert kit.state == stored


async def a_migration_of_bytes_gets_the_state_as_it_was_written() -> None:
    def convert(data: bytes, version: int) -> Any:
        old = _TEXT.FromString(data)
        return _NUMBER(price=int(old.price), title=old.title)

    stored = _TEXT(price="12", title="Chair").SerializeToString()
    kit = TestKit(_actor(_NUMBER, migrate_bytes=convert), stored=stored)
    await kit.call("$check")
    assert kit.state == _NUMBER(price=12, title="Chair")
    kit = TestKit(_actor(_NUMBER, migrate_bytes=lambda data, version: data), stored=stored)
    assert "unconverted" in await _refusal(kit, "look")


async def a_check_names_a_removed_field_whose_number_is_not_reserved() -> None:
    kit = TestKit(_actor(_message("int64 price 1"), version=0), stored=_NUMBER(title="Chair"))
    await kit.call("look")
    assert "field 2 of state" in await _refusal(kit, "$check")


class _Model(BaseModel):
    used: int = 0


@dataclass
class _Record:
    used: int = 0


class _Typed(TypedDict, total=False):
    used: int


@dataclass
class _Outer:
    chats: dict[str, list[_Typed | None]] = field(default_factory=dict)


@pytest.mark.parametrize("kind", [_Model, _Record, _Typed])
async def a_check_names_a_json_field_that_was_renamed_without_a_migration(kind: Any) -> None:
    kit = TestKit(_actor(kind, version=0), stored={"tokens": 500})
    assert "does not read: tokens;" in await _refusal(kit, "$check")
    await kit.call("look")
    renamed = _actor(kind, migrate=lambda state, version: {"used": state["tokens"]})
    await TestKit(renamed, stored={"tokens": 500}).call("$check")


async def a_check_looks_into_containers() -> None:
    kit = TestKit(_actor(_Outer, version=0), stored={"chats": {"a": [None, {"tokens": 1}]}})
    assert "does not read: tokens;" in await _refusal(kit, "$check")
