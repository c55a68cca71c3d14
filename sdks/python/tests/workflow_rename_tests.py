"""A deploy that renames a field or an error class gets a warning, and unchanged code gets none."""

import contextlib
import gc
import importlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, make_dataclass
from enum import Enum
from pathlib import Path
from typing import Any, NamedTuple, TypedDict
from uuid import uuid4

import pytest
from pydantic import BaseModel, model_validator

from callboard import CallError, RetryPolicy, Signal, Workflow, errorchanges, workflow
from callboard.codec import JsonCodec
from callboard.testing import TestNode
from callboard.workflowdef import WorkflowDef
from real_node import warnings_of

pytestmark = pytest.mark.usefixtures("node_binary")


@dataclass
class Charge:
    charge_id: str
    note: str = ""


@dataclass
class Renamed:
    id: str = ""
    note: str = ""


class Draft(TypedDict, total=False):
    id: str


class OldDraft(TypedDict, total=False):
    charge_id: str
    note: str


@pytest.mark.parametrize("deployed", [OldDraft, Draft])
async def a_renamed_optional_key_is_reported(deployed: type) -> None:
    def typed(kind: Any) -> Any:
        @workflow
        async def flow(wf: Workflow, _: None) -> None:
            await wf.step("load", lambda: [{"charge_id": "c1", "trace": "t"}], returns=list[kind])
            await wf.signal("go")

        return flow

    async with TestNode(typed(OldDraft)) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await node.settle()
        await node.deploy(typed(deployed))
        await run.signal("go")
        await run.result()
        warnings = await warnings_of(run)
    expected = "FIELD_NOT_RESTORED: a step's result has the field 'charge_id'"
    assert warnings.startswith(expected) if deployed is Draft else not warnings


def _tiers(names: str) -> Any:
    return Enum("Tier", names)


def _named(*names: str) -> Any:
    return NamedTuple("Price", [(name, int) for name in names])


@pytest.mark.parametrize(
    ("result", "deployed", "warns"),
    [
        (_tiers("FREE PRO").PRO, _tiers("FREE PLUS PRO"), True),
        (_tiers("FREE PRO").PRO, _tiers("FREE PRO MAX"), False),
        (_named("net", "tax")(100, 19), _named("tax", "net"), True),
        (_named("net", "tax")(100, 19), _named("net", "tax"), False),
    ],
)
async def a_result_whose_names_have_moved_is_reported(
    result: Any, deployed: type, warns: bool
) -> None:
    def typed(kind: type) -> Any:
        async def flow(wf: Workflow, _: Any) -> None:
            await wf.step("load", lambda: result, returns=kind)
            await wf.signal("go")

        return workflow(flow)

    async with TestNode(typed(type(result))) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await node.settle()
        await node.deploy(typed(deployed))
        await run.signal("go")
        await run.result()
        warnings = await warnings_of(run)
    assert warnings.startswith("VALUE_NOT_RESTORED") if warns else not warnings


Tier: Any = None


class UpgradeError(Exception):
    pass


def _raise_upgrade() -> None:
    raise UpgradeError(Tier.PRO)


@pytest.mark.parametrize(("deployed", "warns"), [("FREE PLUS PRO", True), ("FREE PRO MAX", False)])
@pytest.mark.parametrize("place", ["key", "set", "undeclared", "error"])
async def a_renumbered_enum_inside_an_outcome_is_reported(
    place: str, deployed: str, warns: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def typed(names: str) -> Any:
        monkeypatch.setitem(globals(), "Tier", Enum("Tier", names, module=__name__))
        body, kind = {
            "key": (lambda: {Tier.PRO: 5}, dict[Tier, int]),
            "set": (lambda: {Tier.FREE, Tier.PRO}, set[Tier]),
            "undeclared": (lambda: {Tier.PRO: 5}, None),
            "error": (_raise_upgrade, None),
        }[place]

        async def flow(wf: Workflow, _: Any) -> None:
            with contextlib.suppress(UpgradeError):
                await wf.step("load", body, returns=kind, retry=RetryPolicy(1))
            await wf.signal("go")

        return workflow(flow)

    async with TestNode(typed("FREE PRO")) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await node.settle()
        await node.deploy(typed(deployed))
        await run.signal("go")
        await run.result()
        warnings = await warnings_of(run)
    assert "now has 'PLUS'" in warnings if warns else not warnings


@pytest.mark.parametrize(("deployed", "warns"), [("FREE PLUS PRO", True), ("FREE PRO MAX", False)])
async def a_renumbered_enum_of_an_input_is_reported_also_in_a_fork(
    deployed: str, warns: bool
) -> None:
    def typed(names: str) -> Any:
        async def flow(wf: Workflow, tier: Any) -> None:
            await wf.now("start")
            await wf.signal("go")

        flow.__annotations__["tier"] = _tiers(names)
        return workflow(flow)

    async with TestNode(typed("FREE PRO")) as node:
        runs = [WorkflowDef[Any, None]("flow").ref(node.client, key) for key in ("r", "copy")]
        await runs[0].start(2)
        await node.settle()
        await node.deploy(typed(deployed))
        await node.client.ref("flow", "copy").call("fork", {"from": "r", "before": "go"})
        for run in runs:
            await run.signal("go")
            await run.result()
            assert ("with the names PLUS" in await warnings_of(run)) == warns
            assert warns or not await warnings_of(run)


async def a_removed_field_of_a_result_is_reported() -> None:
    def typed(kind: type) -> Any:
        async def flow(wf: Workflow, _: Any) -> None:
            await wf.step("quote", lambda: kind(5, "JPY"), returns=kind)
            await wf.signal("go")

        return workflow(flow)

    newer = make_dataclass("Quote", [("amount", int), ("currency", str)])
    async with TestNode(typed(newer)) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await node.settle()
        await node.deploy(typed(make_dataclass("Quote", [("amount", int)])))
        await run.signal("go")
        await run.result()
        assert "has the field 'currency'" in await warnings_of(run)


@dataclass
class Ticket:
    id: str = ""

    def __post_init__(self) -> None:
        self.id = self.id or uuid4().hex


class TicketModel(BaseModel):
    id: str = ""

    @model_validator(mode="after")
    def generate_id(self) -> TicketModel:
        self.id = self.id or uuid4().hex
        return self


@pytest.mark.parametrize("kind", [Ticket, TicketModel])
async def an_id_that_the_class_of_an_input_generates_is_reported(kind: type) -> None:
    async def flow(wf: Workflow, _: Any) -> None:
        await wf.now("now")

    flow.__annotations__["_"] = kind
    async with TestNode(workflow(flow)) as node:
        runs = [WorkflowDef[Any, None]("flow").ref(node.client, key) for key in "ab"]
        await runs[0].run({})
        await runs[1].run({"id": "sent"})
        assert (await warnings_of(runs[0])).startswith("UNSTABLE_DEFAULT: the field Ticket")
        assert not await warnings_of(runs[1])


@pytest.mark.parametrize("deployed", [Charge, Renamed])
async def a_renamed_field_of_a_checkpoint_is_reported(
    deployed: type, monkeypatch: pytest.MonkeyPatch
) -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        def copy() -> None:
            if wf.attempt.checkpoint is None:
                wf.attempt.heartbeat(Charge("c1"))
                monkeypatch.setitem(globals(), "Charge", deployed)
                raise OSError("the first attempt fails")

        await wf.step("copy", copy)

    async with TestNode(flow) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await run.result()
        warnings = await warnings_of(run)
    expected = "FIELD_NOT_RESTORED: the checkpoint of step 'copy' has the field 'charge_id'"
    assert warnings.startswith(expected) if deployed is Renamed else not warnings


@pytest.mark.parametrize(
    ("first", "second", "subject"),
    [
        ((Charge, Charge), (Renamed, Charge), "the input"),
        ((Renamed, Charge), (Renamed, Renamed), "the signal 'charged'"),
        ((Renamed, Renamed), (Renamed, Renamed), None),
    ],
)
async def a_renamed_field_of_an_input_or_a_signal_is_reported_only_after_a_deploy(
    first: tuple[type, type], second: tuple[type, type], subject: str | None
) -> None:
    def typed(input_type: type, signal_type: type) -> Any:
        async def flow(wf: Workflow, _: Any) -> None:
            await wf.scope("first").signal(Signal("charged", signal_type))
            await wf.signal("go")

        flow.__annotations__["_"] = input_type
        return workflow(flow)

    # A field that was always ignored must not hide the renamed one.
    charge = {"trace": "secret", "charge_id": "secret"}
    async with TestNode(typed(*first)) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(charge)
        await run.signal("charged", charge)
        await node.settle()
        await node.deploy(typed(*second))
        await run.signal("go")
        await run.result()
        warnings = await warnings_of(run)
    expected = f"FIELD_NOT_RESTORED: {subject} has the field 'charge_id'" if subject else ""
    assert warnings.partition(",")[0] == expected
    assert "secret" not in warnings


IGNORING = """
from pydantic import BaseModel, Field
from callboard.codec import JsonCodec, any_payload
from callboard.sortedsets import with_stable_order
from callboard.stepvalues import describe_ignored

class Tag(BaseModel, frozen=True):
    name: str = Field(validation_alias="label")

class Order(BaseModel):
    tags: set[Tag]
    note: str = ""

codec = JsonCodec(Order)
payload = any_payload({"a": 1, "b": 2, "tags": [{"label": "x"}, {"label": "y"}]})
print(describe_ignored(codec, payload, with_stable_order(codec.decode(payload)), "the input"))
"""


def the_ignored_fields_are_the_same_in_every_process() -> None:
    command = [sys.executable, "-c", IGNORING]
    environments = [os.environ | {"PYTHONHASHSEED": str(seed)} for seed in range(3)]
    [output] = {subprocess.check_output(command, env=one, text=True) for one in environments}
    assert "'a'" in output and "'b'" in output


def _error(name: str = "Bounced", *fields: str) -> str:
    """Returns a module whose error class is also called `Error`. Its fields have defaults."""
    defaults = "".join(f"    {field} = 0\n" for field in fields)
    values = "".join(f"        self.{field} = 3\n" for field in fields)
    init = f"    def __init__(self):\n        super().__init__()\n{values}"
    return f"class {name}(Exception):\n{defaults}{init}Error = {name}\n"


Install = Callable[[dict[str, str]], None]


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Install]:
    """Replaces the modules of the package `shop`, and imports it as a new process would."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.setattr(errorchanges, "_startup_packages", set())
    (package := tmp_path / "shop").mkdir()

    def unload() -> None:
        for name in [name for name in sys.modules if name.partition(".")[0] == "shop"]:
            del sys.modules[name]
        gc.collect()
        # Caches and logs keep the old classes alive, where a search by name would find them.
        for kind in Exception.__subclasses__():
            if kind.__module__.partition(".")[0] == "shop":
                kind.__qualname__ = "Unloaded"

    def replace(modules: dict[str, str]) -> None:
        unload()
        for file in package.iterdir():
            file.unlink()
        for name, source in modules.items():
            (package / f"{name}.py").write_text(source)
        importlib.invalidate_caches()
        importlib.import_module("shop")

    yield replace
    unload()


def _shop(source: str, module: str = "errors") -> dict[str, str]:
    return {"__init__": f"from .{module} import Error\nmake = Error", module: source}


def _charge(as_cause: bool) -> None:
    error = sys.modules["shop"].make()
    if as_cause:
        raise RuntimeError("failed") from error
    raise error


@workflow
async def charge(wf: Workflow, _: None) -> None:
    await wf.step("charge", _charge, False, retry=RetryPolicy(attempts=1))


@workflow
async def relay(wf: Workflow, _: None) -> None:
    await wf.child("charge", WorkflowDef("charge"))


@workflow
async def pay(wf: Workflow, form: str) -> bool:
    """Returns whether the handler has recognised the error."""
    children = {"child": charge, "foreign": WorkflowDef("charge"), "relayed": relay}
    try:
        if form in children:
            await wf.child("charge", children[form])
        else:
            await wf.step("charge", _charge, form == "cause", retry=RetryPolicy(attempts=1))
    except CallError as error:
        is_caught = isinstance(error.__cause__ or error, getattr(sys.modules["shop"], "Error", ()))
    await wf.signal("go")
    return is_caught


BOUNCED = _shop(_error("Bounced", "cents"))
REJECTED = _shop(_error("Rejected", "cents"))
LAZY = {
    "__init__": "def make():\n    from .lazy import Error\n    return Error()",
    "lazy": _error(),
}
LOCAL = {"__init__": "def make():\n    class Local(Exception): ...\n    return Local()"}
DYNAMIC = {"__init__": "def make():\n    return type('Dynamic', (Exception,), {})()"}
NAMESAKE = {"__init__": "from . import other\n" + BOUNCED["__init__"], "other": _error()}
MOVED = _shop(_error("Bounced", "cents"), "cards")
AMBIGUOUS = MOVED | {"__init__": "from . import other\n" + MOVED["__init__"], "other": _error()}
SETTER = "Bounced.cents = property(None, lambda self, it: setattr(self, 'amount', it))"
CLASS = "class shop.errors:Bounced, which no longer exists"
FIELD = "field 'cents', which its class no longer has, and lacks the field 'amount'"

#: The form, the modules before and after the deploy, whether the handler matches, and the warning.
DEPLOYS = {
    "renamed": ("step", BOUNCED, REJECTED, False, CLASS),
    "renamed cause": ("cause", BOUNCED, REJECTED, False, CLASS),
    "renamed in a child": ("child", BOUNCED, REJECTED, False, CLASS),
    "renamed and moved": ("step", BOUNCED, _shop(_error("Rejected"), "cards"), False, CLASS),
    "renamed beside a namesake": ("step", BOUNCED | NAMESAKE, REJECTED | NAMESAKE, False, CLASS),
    "alias": ("step", BOUNCED, _shop(_error("Rejected") + "Bounced = Rejected"), True, ""),
    "moved": ("step", BOUNCED, MOVED, True, ""),
    "moved beside a namesake": ("step", BOUNCED, AMBIGUOUS, False, CLASS),
    "renamed field": ("step", BOUNCED, _shop(_error("Bounced", "amount")), True, FIELD),
    "field of a cause": ("cause", BOUNCED, _shop(_error("Bounced", "amount")), True, FIELD),
    "setter": ("step", BOUNCED, _shop(_error("Bounced", "amount") + SETTER), True, ""),
    "added field": ("step", BOUNCED, _shop(_error("Bounced", "cents", "note")), True, ""),
    "removed field": ("step", BOUNCED, _shop(_error()), True, ""),
    "unchanged": ("step", BOUNCED, BOUNCED, True, ""),
    "lazy": ("step", LAZY, LAZY, False, ""),
    "local": ("step", LOCAL, LOCAL, False, ""),
    "dynamic": ("step", DYNAMIC, DYNAMIC, False, ""),
    "another application": ("foreign", BOUNCED, REJECTED, False, ""),
    "another application behind a child": ("relayed", BOUNCED, REJECTED, False, ""),
}


@pytest.mark.parametrize("deploy", DEPLOYS)
async def a_renamed_class_or_field_of_an_error_is_reported(deploy: str, install: Install) -> None:
    form, before, after, is_caught, expected = DEPLOYS[deploy]
    install(before)
    async with TestNode(pay, charge, relay) as node:
        run = pay.ref(node.client, "r")
        await run.start(form)
        await node.settle()
        await node.deploy()
        install(after)
        await node.deploy(pay)
        await run.signal("go")
        assert await run.result() == is_caught
        warnings = await warnings_of(run)
    assert warnings.partition(":")[0] == ("ERROR_NOT_RESTORED" if expected else "")
    assert expected in warnings


@pytest.mark.parametrize("is_removed", [True, False])
async def a_removed_field_of_a_childs_result_is_reported(is_removed: bool) -> None:
    @workflow
    async def quote(wf: Workflow, _: None) -> dict[str, str]:
        return {"item": "tea", "gift": "yes", "trace": "always ignored"}

    def reading(*fields: str) -> Any:
        result = make_dataclass("Quote", [(field, str) for field in fields])
        child = WorkflowDef[None, Any]("quote", result=JsonCodec(result))

        async def flow(wf: Workflow, _: None) -> None:
            await wf.child("quote", child, None)
            await wf.signal("go")

        return workflow(flow)

    async with TestNode(quote, reading("item", "gift")) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await node.settle()
        await node.deploy(quote, reading("item") if is_removed else reading("item", "gift"))
        await run.signal("go")
        await run.result()
        warnings = await warnings_of(run)
    expected = "FIELD_NOT_RESTORED: the result of a call or a child has the field 'gift'"
    assert warnings.partition(",")[0] == expected * is_removed


@pytest.mark.parametrize("deployed", [["approve", "go"], ["approved", "go"], []])
async def an_unread_signal_that_a_deploy_has_renamed_is_reported(deployed: list[str]) -> None:
    def declaring(names: list[str]) -> Any:
        async def flow(wf: Workflow, _: None) -> None:
            await wf.signal("go")

        return workflow(signals=[Signal(name) for name in names])(flow)

    async with TestNode(declaring(["approve", "go"])) as node:
        run = WorkflowDef[Any, None]("flow").ref(node.client, "r")
        await run.start(None)
        await run.signal("approve")
        await node.settle()
        await node.deploy(declaring(deployed))
        await run.signal("go")
        await run.result()
        warnings = await warnings_of(run)
    removed = 'SIGNAL_REMOVED: the run has an unread signal "approve"'
    assert (removed in warnings) == ("approved" in deployed)
    assert (
        'SIGNAL_UNREAD: the function has returned without receiving a signal "approve"' in warnings
    )
