"""The fields of an input or a signal that a replay reads differently get a warning."""

import datetime
import functools
import time
from dataclasses import dataclass, field, make_dataclass
from typing import Any, TypedDict

import pytest
from pydantic import AliasChoices, BaseModel, Field, create_model, model_validator

from callboard import Signal, Workflow, workflow
from callboard.codec import JsonCodec, any_payload
from callboard.testing import TestNode
from callboard.unstablefields import find_generated
from callboard.workflowdef import WorkflowDef
from real_node import warnings_of

pytestmark = pytest.mark.usefixtures("node_binary")


async def _warnings(place: str, sent: Any, first: Any, deployed: Any) -> str:
    """Sends a value as the input or as a signal, and changes its type while the run waits."""

    def typed(kind: Any) -> Any:
        async def flow(wf: Workflow, _: Any) -> None:
            await wf.signal(Signal("order", kind if place == "signal" else dict))
            await wf.signal("go")

        flow.__annotations__["_"] = kind if place == "input" else dict
        return workflow(flow)

    async with TestNode(typed(first)) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(sent)
        await run.signal("order", sent)
        await node.settle()
        await node.deploy(typed(deployed))
        await run.signal("go")
        await run.result()
        return await warnings_of(run)


def _dataclass(*flags: str) -> Any:
    return make_dataclass("Order", [("cents", int), *((name, bool, True) for name in flags)])


def _model(**flags: Any) -> Any:
    fields: Any = {name: (bool, default) for name, default in flags.items()}
    return create_model("Order", cents=(int, ...), **fields)


class NewOrder(TypedDict):
    cents: int
    dry_run: bool


class OldOrder(TypedDict):
    cents: int


class MigratedOrder(BaseModel):
    cents: int
    simulate: bool

    @model_validator(mode="before")
    @classmethod
    def migrate(cls, fields: Any) -> Any:
        return {"simulate": fields.get("dry_run"), **fields}


ALIASED = Field(False, validation_alias=AliasChoices("simulate", "dry_run"))
#: The types before and after the deploy, and whether the run gets a warning.
DEPLOYS = {
    "dataclass": (_dataclass("dry_run"), _dataclass(), True),
    "model": (_model(dry_run=False), _model(), True),
    "typed dict": (NewOrder, OldOrder, True),
    "beside an equal default": (_dataclass("dry_run", "notify"), _dataclass("notify"), True),
    "never read": (_dataclass(), _dataclass(), False),
    "never read, and a new field": (_dataclass(), _dataclass("notify"), False),
    "never read, and an unsent field removed": (_model(notify=True), _model(), False),
    "migrated": (_model(dry_run=False), MigratedOrder, False),
    "alias": (_model(dry_run=False), _model(simulate=ALIASED), False),
}


@pytest.mark.parametrize("place", ["input", "signal"])
@pytest.mark.parametrize("deploy", DEPLOYS)
async def a_removed_field_is_reported_if_the_run_has_read_it(deploy: str, place: str) -> None:
    first, deployed, warns = DEPLOYS[deploy]
    warnings = await _warnings(place, {"trace": "t", "cents": 5, "dry_run": True}, first, deployed)
    subject = "the input" if place == "input" else "the signal 'order'"
    expected = f"FIELD_NOT_RESTORED: {subject} has the field 'dry_run'" if warns else ""
    assert warnings.partition(",")[0] == expected


def _seconds() -> int:
    return int(time.time())


@dataclass
class Event:
    at: int = field(default_factory=lambda: int(time.time()))


class Report(BaseModel):
    at: str = Field(default_factory=lambda: datetime.datetime.now().strftime("%F %H"))


@pytest.mark.parametrize("place", ["input", "signal"])
@pytest.mark.parametrize(("kind", "sent"), [(Event, 5), (Report, "noon")])
async def a_default_from_the_clock_is_reported(kind: type, sent: Any, place: str) -> None:
    expected = f"UNSTABLE_DEFAULT: the field {kind.__name__}.at of the {place}"
    assert (await _warnings(place, {}, kind, kind)).startswith(expected)
    assert not await _warnings(place, {"at": sent}, kind, kind)


def _generated(kind: Any, sent: Any) -> str | None:
    payload = any_payload(sent)
    decode = functools.partial(JsonCodec[Any](kind).decode, payload)
    return find_generated(decode(), decode, payload.data)


@pytest.mark.parametrize(
    ("factory", "warns"),
    [
        (_seconds, True),
        (lambda: _seconds() // 60, True),
        (datetime.date.today, True),
        (functools.partial(time.strftime, "%F"), True),
        (lambda: datetime.time(9), False),
        (lambda: datetime.date(2030, 1, 2).strftime("%F"), False),
        (lambda: ["new"], False),
    ],
)
def only_a_factory_that_reads_the_clock_is_reported(factory: Any, warns: bool) -> None:
    kind = make_dataclass("Job", [("at", object, field(default_factory=factory))])
    assert _generated(kind, {}) == ("Job.at" if warns else None)


class Batch(BaseModel):
    events: dict[int, list[Event]] = Field(alias="byDay")
    last: Event = Field(default_factory=Event)


@pytest.mark.parametrize(
    ("sent", "warns"),
    [
        ({"events": {"1": [{"at": 1}, {}]}, "last": {"at": 1}}, True),
        ({"byDay": {"1": [{"at": 1}]}}, True),
        ({"events": {"1": [{"at": 1}]}, "last": {"at": 1}}, False),
        ({"byDay": {"1": [{"at": 1}]}, "last": {"at": 1}}, False),
    ],
)
def a_nested_default_from_the_clock_is_reported(sent: Any, warns: bool) -> None:
    assert _generated(Batch, sent) == ("Event.at" if warns else None)
