"""The results, arguments, errors, checkpoints and statuses of workflows keep their Python types."""

import enum
import itertools
from collections import OrderedDict, defaultdict, deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.wrappers_pb2 import DoubleValue, Int64Value
from pydantic import BaseModel, Field, ValidationError, field_serializer, field_validator

from callboard import (
    ActorError,
    CallError,
    Code,
    PayloadError,
    RetryPolicy,
    Signal,
    Workflow,
    workflow,
)
from callboard.codec import JsonCodec
from callboard.stepvalues import StepCodec, fingerprint
from callboard.testing import TestNode
from real_node import served

pytestmark = pytest.mark.usefixtures("node_binary")


class Color(str, enum.Enum):  # noqa: UP042 (applications still use this form)
    RED = "red"


class Point(NamedTuple):
    x: int
    y: Decimal


class User(BaseModel):
    id: UUID


@dataclass(frozen=True)
class Receipt:
    amount: Decimal
    term: Duration | None = None


class Declined(ActorError):
    def __init__(self, receipt: Receipt) -> None:
        super().__init__(Code.ABORTED, "DECLINED")
        self.receipt = receipt


class GatewayError(ConnectionError):
    def __init__(self, *, code: object) -> None:
        super().__init__(111, "refused")
        self.code = code


RECEIPT = Receipt(Decimal("0.10"), Duration(seconds=3))
NOON_IN_CET = datetime(2030, 1, 2, 12, tzinfo=timezone(timedelta(hours=1), "CET"))
VALUES: list[Any] = [
    *(RECEIPT, User(id=UUID(int=1)), datetime(2030, 1, 2, tzinfo=UTC), UUID(int=2)),
    *(Color.RED, Point(1, Decimal(2)), (1, "a"), (), {1, 2}, {3: b"x"}, {"a": [Color.RED, None]}),
    *(deque([1, Decimal(2)], maxlen=2), {"a": [OrderedDict(b=1, a=2)]}),
    *(frozendict(a=Decimal(1)), frozendict({1: "a"}), NOON_IN_CET),
    *(Duration(), [Duration(seconds=1)], None, {"$pythonTypes": "os:system", "value": "x"}),
]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def a_value_without_a_declared_type_keeps_its_type(value: object) -> None:
    assert repr(StepCodec().decode(StepCodec().encode(value))) == repr(value)


def a_declared_type_can_hold_messages_or_none() -> None:
    cases: list[Any] = [(Duration, None), (Duration | None, Duration()), (list[Receipt], [RECEIPT])]
    for kind, value in cases:
        assert StepCodec(kind).decode(StepCodec(kind).encode(value)) == value


def a_declared_deque_keeps_its_bound() -> None:
    codec = StepCodec(deque[int])
    assert codec.decode(codec.encode(deque([1], maxlen=2))).maxlen == 2


class Price(BaseModel):
    cents: int
    exact: Decimal
    card: str

    @field_validator("cents", "exact")
    @classmethod
    def from_dollars(cls, value: Any) -> Any:
        return value * 100

    @field_serializer("card")
    def mask(self, card: str) -> str:
        return card[-2:]


@dataclass
class Fee:
    cents: int

    def __post_init__(self) -> None:
        self.cents *= 100


@pytest.mark.parametrize("is_declared", [False, True])
def a_result_is_not_converted_a_second_time(is_declared: bool) -> None:
    codec = StepCodec(list[Price] if is_declared else None)
    stored = codec.encode([Price(cents=2, exact=Decimal(3), card="secret42")])
    assert dict(codec.decode(stored)[0]) == {"cents": 200, "exact": 300, "card": "42"}
    assert b"secret" not in stored.data
    codec = StepCodec(Fee if is_declared else None)
    assert codec.decode(codec.encode(Fee(2))).cents == 200


async def a_value_that_its_receiver_converts_again_gets_a_warning() -> None:
    @workflow
    async def charge(wf: Workflow, fee: Fee) -> int:
        return fee.cents

    @workflow
    async def bill(wf: Workflow, dollars: int) -> int:
        return await wf.child("charge", charge, Fee(dollars))

    async with TestNode(bill, charge) as node:
        for dollars in (0, 2):
            run = bill.ref(node.client, str(dollars))
            await run.run(dollars)
            assert ("Fee.cents" in str((await run.status()).get("warnings"))) == (dollars != 0)


@dataclass
class Line:
    id: UUID = field(default_factory=uuid4)


class Order(BaseModel):
    lines: list[Line] = Field(default_factory=list)
    day: date = Field(default_factory=date.today)
    tags: list[str] = Field(default_factory=lambda: ["new"])


@pytest.mark.parametrize(
    ("given", "unstable"),
    [
        ({}, ["Order.day"]),
        ({"day": "2030-01-02", "lines": [{}]}, ["Line.id"]),
        ({"day": "2030-01-02", "lines": [{"id": str(UUID(int=1))}]}, []),
    ],
)
async def a_generated_default_gets_a_warning(given: Any, unstable: list[str]) -> None:
    placed = Signal("placed", Order)

    @workflow(signals=[placed])
    async def shop(wf: Workflow, _: Order) -> None:
        await wf.signal(placed)

    stable = {"day": "2030-01-02"}
    async with TestNode(shop) as node:
        for key, (first, second) in {"input": (given, stable), "signal": (stable, given)}.items():
            run = node.client.ref("shop", key)
            await run.call("signalWithStart", {"signal": "placed", "input": first, "value": second})
            await run.call("result")
            warnings = (await run.call("status")).get("warnings", [])
            assert [it["message"].split()[2] for it in warnings] == unstable


def a_declared_type_reads_the_result_of_a_renamed_class() -> None:
    stored = StepCodec().encode(Receipt(Decimal(1)))
    stored.data = stored.data.replace(b"Receipt", b"OldReceipt")
    with pytest.raises(PayloadError, match="OldReceipt is not loaded"):
        StepCodec().decode(stored)
    assert StepCodec(Receipt).decode(stored) == Receipt(Decimal(1))


def a_field_with_a_changed_type_does_not_read_as_zero() -> None:
    stored = StepCodec().encode(Int64Value(value=4200))
    stored.type_url = DoubleValue.DESCRIPTOR.full_name
    with pytest.raises(PayloadError, match="another type"):
        StepCodec(DoubleValue).decode(stored)


def a_set_has_the_same_order_in_every_process() -> None:
    for codec in (StepCodec(), StepCodec(set[str])):
        once = codec.decode(codec.encode(set("hgfedcba")))
        assert "".join(codec.decode(codec.encode(once))) == "abcdefgh"


def a_set_keeps_its_order_when_it_is_combined_or_emptied() -> None:
    codec = StepCodec(set[str])
    letters = codec.decode(codec.encode(set("hgfedcba")))
    assert "".join(letters - {"a"}) == "bcdefgh"
    assert "".join({"i"} | letters.copy()) == "abcdefghi"
    assert "".join(letters.intersection("hgfedc")) == "cdefgh"
    assert "".join(letters.pop() for _ in range(8)) == "abcdefgh"
    with pytest.raises(KeyError):
        letters.pop()


def a_result_that_needs_its_declared_type_is_not_read_without_it() -> None:
    with pytest.raises(PayloadError, match="returns="):
        StepCodec().decode(StepCodec(dict[int, int]).encode({7: 3}))
    assert StepCodec().decode(StepCodec(dict[str, int]).encode({"7": 3})) == {"7": 3}


class Team(BaseModel):
    members: set[str]


@dataclass(frozen=True, slots=True)
class League:
    teams: list[Team]
    groups: dict[str, tuple[frozenset[str], int]]


async def a_nested_set_is_sorted_in_results_and_inputs() -> None:
    letters = "abcdefgh"
    league = League([Team(members=set(letters))], {"g": (frozenset(letters), 1)})
    orders: set[str] = set()

    @workflow
    async def season(wf: Workflow, given: League) -> League:
        declared = await wf.step("declared", lambda: given, returns=League)
        for one in (given, declared, await wf.step("undeclared", lambda it: it, given)):
            orders.update(["".join(one.teams[0].members), "".join(one.groups["g"][0])])
        wf.set_status(declared)
        return declared

    async with TestNode(season, always_replay=True) as node:
        assert await season.ref(node.client, "r").run(league) == league
    assert orders == {letters}


def a_set_whose_hashes_are_stable_keeps_its_order() -> None:
    codec = StepCodec(set[UUID])
    ids = codec.decode(codec.encode({UUID(int=1), UUID(int=8)}))
    assert [one.int for one in ids] == [8, 1]


def a_fingerprint_ignores_the_order_of_sets_and_keys() -> None:
    one = fingerprint("s", ({0, 8}, {"a": 1, "b": 2}, "x" * 5000))
    assert one == fingerprint("s", ({8, 0}, {"b": 2, "a": 1}, "x" * 5000))
    assert len(one.data) < 100


async def a_replay_and_an_undo_receive_the_types_of_a_lambda() -> None:
    seen: list[object] = []

    @workflow
    async def order(wf: Workflow, _: None) -> None:
        @dataclass
        class Local:
            number: int

        seen.append(await wf.step("all", lambda: VALUES, undo=seen.append))
        assert await wf.step("local", lambda: Local(1)) == Local(1)
        raise ActorError(Code.ABORTED, "DONE")

    async with TestNode(order, always_replay=True) as node:
        with pytest.raises(ActorError, match="DONE"):
            await order.ref(node.client, "r").run()
    assert len(seen) > 2 and {repr(one) for one in seen} == {repr(VALUES)}


async def an_argument_that_changes_blocks_the_run() -> None:
    numbers = itertools.count()

    @workflow
    async def drifting(wf: Workflow, _: None) -> None:
        await wf.step("charge", lambda cents: cents, next(numbers))
        await wf.now("end")

    async with TestNode(drifting, always_replay=True) as node:
        with pytest.raises(CallError, match=r"RUN_BLOCKED.*argument"):
            await drifting.ref(node.client, "r").run()


async def an_error_keeps_its_class_and_fields() -> None:
    def connect() -> None:
        raise GatewayError(code="down")

    @workflow
    async def declining(wf: Workflow, _: None) -> None:
        raise Declined(RECEIPT)

    @workflow
    async def renew(wf: Workflow, _: None) -> None:
        with pytest.raises(Declined) as declined:
            await wf.child("child", declining)
        assert declined.value.receipt == RECEIPT
        with pytest.raises(GatewayError) as failed:
            await wf.step("connect", connect, retry=RetryPolicy(1))
        assert (failed.value.code, failed.value.errno) == ("down", 111)
        assert str(failed.value) == "[Errno 111] refused"
        await wf.now("replayed")
        raise failed.value

    async with TestNode(renew, declining, always_replay=True) as node:
        with pytest.raises(ActorError, match=r"^ACTION_ERROR.*GatewayError"):
            await renew.ref(node.client, "r").run()


class Patch(BaseModel):
    name: str | None = None
    data: Any = None


class DatedPatch(Patch):
    at: datetime


async def a_result_keeps_what_its_json_lacks() -> None:
    at = datetime(2030, 3, 30, tzinfo=ZoneInfo("Europe/Berlin"))
    patches = [Patch(data={"a": (at, Decimal(1)), "b": {1: 2}}), DatedPatch(at=at)]

    cases: list[Any] = [
        *((datetime, at), (Path, Path("a/b")), (tuple[datetime, int], (at, 1))),
        *((Mapping[str, int], frozendict(a=1)), (frozendict[str, int], frozendict(a=1))),
        (list[datetime], [NOON_IN_CET]),
        *((dict[str, list[int]], defaultdict(list, a=[1])), (list[Patch], patches)),
    ]

    @workflow
    async def exact(wf: Workflow, is_declared: bool) -> None:
        for index, (kind, value) in enumerate(cases):
            returns: Any = kind if is_declared else None
            result = await wf.step(str(index), lambda it: it, value, returns=returns)
            assert repr(result) == repr(value)
        assert [one.model_fields_set for one in result] == [{"data"}, {"at"}]

    async with TestNode(exact, always_replay=True) as node:
        for is_declared in (False, True):
            await exact.ref(node.client, str(is_declared)).run(is_declared)


def the_codec_of_an_old_host_reads_a_result_or_rejects_it() -> None:
    complete = Patch(name="a", data=1)
    assert JsonCodec[Patch](Patch).decode(StepCodec(Patch).encode(complete)) == complete
    for kind in (Patch, None):
        with pytest.raises(PayloadError, match="content type"):
            JsonCodec(kind).decode(StepCodec(kind).encode(Patch(name="a")))


class Response:
    status_code = 404
    token = "secret"


async def an_error_keeps_its_causes_and_names_its_missing_fields() -> None:
    def fetch() -> None:
        try:
            User.model_validate({"id": 1})
        except ValidationError as cause:
            error = Exception("not found")
            vars(error).update(response=Response(), body="x" * 20_000, reason="gone", code=404)
            vars(error).update(api_key="secret", headers={"Authorization": "secret", "Age": "1"})
            raise error from cause

    @workflow
    async def fetching(wf: Workflow, _: None) -> None:
        with pytest.raises(ActorError, match=r"^ACTION_ERROR.*not found") as caught:
            await wf.step("fetch", fetch, retry=RetryPolicy(1))
        error: Any = caught.value
        assert (error.reason, error.own_reason) == ("ACTION_ERROR", "gone")
        assert isinstance(error.__cause__, ValidationError)
        assert error.__cause__.errors()[0]["loc"] == ("id",)
        assert error.__cause__.errors()[0]["input"] == "(not stored)"
        assert error.headers == {"Age": "1"}
        for owner, name in ((error, "body"), (error, "api_key"), (error.response, "token")):
            with pytest.raises(AttributeError, match="was not stored"):
                getattr(owner, name)
        assert await wf.step("report", lambda it: it.response.status_code, error) == 404
        raise error

    async with TestNode(fetching, always_replay=True) as node:
        with pytest.raises(ActorError, match=r"^ACTION_ERROR") as failed:
            await fetching.ref(node.client, "r").run()
        assert failed.value.code == Code.INTERNAL


async def a_group_keeps_its_errors_and_its_unhandled_rest_fails_the_run() -> None:
    def both() -> None:
        raise ExceptionGroup("both", [Declined(RECEIPT), KeyError("sku")])

    @workflow
    async def grouped(wf: Workflow, _: None) -> None:
        with pytest.raises(ExceptionGroup) as caught:
            await wf.step("both", both, retry=RetryPolicy(1))
        group: Any = caught.value
        declined, rest = group.split(Declined)
        assert [(one.reason, one.receipt) for one in declined.exceptions] == [("DECLINED", RECEIPT)]
        raise rest

    async with TestNode(grouped, always_replay=True) as node:
        with pytest.raises(ActorError, match=r"^ACTION_ERROR"):
            await grouped.ref(node.client, "r").run()


async def a_checkpoint_reaches_the_next_attempt(server: str) -> None:
    @workflow
    async def copying(wf: Workflow, _: None) -> bool:
        def copy() -> bool:
            if wf.attempt.number > 1:
                return bool(wf.attempt.checkpoint == RECEIPT)
            with pytest.raises(ValueError, match="16384"):
                wf.attempt.heartbeat("x" * 16384)
            wf.attempt.heartbeat(1)
            wf.attempt.heartbeat(RECEIPT)
            raise InterruptedError

        return await wf.step("copy", copy, retry=RetryPolicy(pause=0.001))

    async with served(server, copying) as client:
        assert await copying.ref(client, "r").run()


async def a_caller_starts_with_a_signal_and_watches_the_status(server: str) -> None:
    extend = Signal("extend", Duration)

    @workflow(signals=[extend])
    async def rental(wf: Workflow, seconds: int) -> None:
        wf.set_status(Duration(seconds=seconds + (await wf.signal(extend)).value.seconds))
        await wf.scope("last").signal(extend)

    async with served(server, rental) as client:
        run = rental.ref(client, "r")
        assert (await run.signal_with_start(extend, Duration(seconds=2), input=1))["created"]
        updates = run.watch(Duration)
        while (await anext(updates)).custom_status != Duration(seconds=3):
            pass
        assert await run.custom_status() == Duration(seconds=3)
        assert not (await run.signal_with_start(extend, Duration(), input=9))["created"]
        assert [update.status async for update in updates][-1] == "completed"
