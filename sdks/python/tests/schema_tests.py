"""The JSON Schemas that a host registers."""

import enum
import json
import math
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import pytest
from pydantic import BaseModel, ConfigDict, Field, field_serializer
from pydantic_core import MISSING

from callboard import Context, JsonActor, JsonCodec, Pipe, Workflow, action, workflow
from callboard.jsonschemas import JsonSchemas, Use
from callboard.protocol.callboard.control.v1.control_pb2 import ListActorTypesRequest
from callboard.protocol.callboard.control.v1.control_rpc import ActorTypesService
from real_node import served

TEXT, WHOLE = {"type": "string"}, {"type": "integer"}


def schema(kind: Any, use: Use = "argument") -> Any:
    return json.loads(JsonSchemas().of(JsonCodec(kind), use) or "{}")


class Size(enum.Enum):
    SMALL = "s"


class Rights(enum.Flag):
    READ = 1


class Point(NamedTuple):
    x: int
    y: int = 0


class Row(TypedDict):
    name: str


@dataclass
class Tree:
    price: Decimal
    children: list[Tree] = field(default_factory=list)


class Inner(BaseModel):
    count: int


class Model(BaseModel):
    model_config = ConfigDict(extra="forbid")
    user_name: str = Field(alias="userName")
    inner: Inner
    code: int

    @field_serializer("code")
    def as_text(self, code: int):  # type: ignore[no-untyped-def]
        return str(code)


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        (dict[int, str], {"type": "object", "additionalProperties": TEXT}),
        (set[int], {"type": "array", "items": WHOLE}),
        (Literal["a"] | None, {"anyOf": [{"enum": ["a"]}, {"type": "null"}]}),
        (Size, {"enum": ["s"]}),
        (Point, {"type": "array", "prefixItems": [WHOLE, WHOLE], "minItems": 1, "maxItems": 2}),
        (Row, {"type": "object", "properties": {"name": TEXT}}),
        (Rights, {}),
        (Any, {}),
        (Pipe[int] | int, {}),
    ],
)
def an_annotation_has_the_schema_of_its_json_form(kind: Any, expected: Any) -> None:
    assert schema(kind) == expected


@pytest.mark.parametrize("use", ["argument", "reply", "state"])
def a_string_of_a_standard_form_has_its_format(use: Use) -> None:
    formats = [schema(kind, use).get("format") for kind in (datetime, date, time, timedelta, UUID)]
    assert formats == ["date-time", "date", "time", "duration", "uuid"]


def a_reply_has_all_its_fields_and_an_argument_may_leave_out_defaults() -> None:
    argument, reply = (schema(Tree, use)["$defs"]["Tree"] for use in ("argument", "reply"))
    assert argument["properties"]["children"]["items"] == {"$ref": "#/$defs/Tree"}
    assert (argument["required"], reply["required"]) == (["price"], ["price", "children"])
    assert argument["properties"]["price"] == {"type": ["string", "number"]}
    assert reply["properties"]["price"] == TEXT
    assert schema(Row, "reply")["required"] == ["name"]


def a_model_is_described_as_the_host_reads_and_writes_it() -> None:
    argument, reply = schema(Model), schema(Model, "reply")
    assert "userName" in argument["properties"] and "additionalProperties" not in argument
    assert argument["required"] == ["userName", "inner", "code"]
    assert "user_name" in reply["required"] and "user_name" in schema(Model, "state")["required"]
    assert "type" not in reply["properties"]["code"]
    name = argument["properties"]["inner"]["$ref"].removeprefix("#/$defs/")
    assert argument["$defs"][name]["required"] == ["count"]


class Bill(BaseModel):
    cents: int = 0
    trees: list[Tree] = Field(default_factory=list)
    hidden: int = Field(default=0, exclude=True)
    note: str = Field(default="", exclude_if=lambda note: not note)
    tip: int | MISSING = MISSING
    extra: Any = MISSING
    tax: int | MISSING = Field(default_factory=lambda: MISSING)


class Sparse(Bill):
    def model_dump(self, **options: Any) -> dict[str, Any]:
        return super().model_dump(**options, exclude_defaults=True)


def a_model_reply_requires_the_fields_that_are_always_sent() -> None:
    reply = schema(Bill, "reply")
    assert reply["required"] == list(Bill().model_dump()) == ["cents", "trees"]
    assert reply["$defs"]["Bill.Tree"]["required"] == ["price", "children"]
    assert "required" not in schema(Sparse, "reply")
    # A state that was stored before a field was added lacks that field.
    assert "required" not in schema(Bill, "state") and "required" not in schema(Bill)


@dataclass
class Unresolved:
    item: Missing  # type: ignore[name-defined]  # noqa: F821


class Huge(BaseModel):
    text: str = Field(description="x" * 2**21)


class Endless(BaseModel):
    limit: float = Field(json_schema_extra={"maximum": math.inf})


class Optionals(JsonActor[dict[str, Any]]):
    @action
    async def nothing(self, ctx: Context[Any]) -> None: ...

    @action
    async def limited(self, ctx: Context[Any], limit: int = 5) -> None: ...

    @action
    async def needed(self, ctx: Context[Any], limit: int) -> None: ...

    @action
    async def untyped(self, ctx: Context[Any], limit=5) -> None: ...  # type: ignore[no-untyped-def]


async def an_argument_that_can_be_omitted_admits_null(server: str) -> None:
    async with served(server, Optionals) as client:
        page = await client._unary(
            ActorTypesService.LIST_ACTOR_TYPES, ListActorTypesRequest(), None
        )
    found = next(one.definition for one in page.types if one.definition.name == "Optionals")
    assert {one.name: json.loads(one.input_json_schema or "{}") for one in found.actions} == {
        "nothing": {"type": "null"},
        "limited": {"anyOf": [WHOLE, {"type": "null"}]},
        "needed": WHOLE,
        "untyped": {},
    }


def a_workflow_without_an_input_declares_null() -> None:
    @workflow
    async def nightly(wf: Workflow, _: None) -> None: ...

    declared = nightly.to_proto().workflow
    assert (declared.input_json_schema, declared.output_json_schema) == ('{"type":"null"}', "")


class Described(JsonActor[list[Size]]):
    @action
    async def plant(self, ctx: Context[Any], tree: Tree) -> Unresolved:
        raise NotImplementedError

    @action
    async def odd(self, ctx: Context[Any], huge: Huge) -> Endless:
        raise NotImplementedError


async def a_node_gets_the_schemas_and_a_bad_one_does_not_stop_the_host(server: str) -> None:
    async with served(server, Described) as client:
        page = await client._unary(
            ActorTypesService.LIST_ACTOR_TYPES, ListActorTypesRequest(), None
        )
    found = next(one.definition for one in page.types if one.definition.name == "Described")
    odd, plant = sorted(found.actions, key=lambda one: one.name)
    assert json.loads(found.state_json_schema) == {"type": "array", "items": {"enum": ["s"]}}
    assert json.loads(plant.input_json_schema) == schema(Tree)
    assert {plant.output_json_schema, odd.input_json_schema, odd.output_json_schema} == {""}
