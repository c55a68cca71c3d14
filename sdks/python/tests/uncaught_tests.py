"""Tests that a rejected call is blamed on the caller only if its own argument was invalid."""

import logging
from dataclasses import dataclass
from typing import Any

import pytest

from callboard import ActorError, CallError, Code, Context, JsonActor, action, json_type
from callboard.testing import TestKit
from real_node import served


class Picky(JsonActor[dict[str, Any]]):
    @action
    async def take(self, ctx: Context[Any], amount: int) -> None:
        raise ActorError(Code.INVALID_ARGUMENT, "TOO_LOW", "bid more")


class Careless(JsonActor[dict[str, Any]]):
    @action
    async def relay(self, ctx: Context[Any], call: dict[str, Any]) -> None:
        await ctx.ref("Picky", call.get("key", "p")).call(call["action"], call["argument"])


@pytest.mark.parametrize(
    ("call", "code", "reason", "cause"),
    [
        ({"argument": "x"}, Code.INTERNAL, "ACTION_ERROR", "INVALID_ARGUMENT_PAYLOAD"),
        ({"key": "k" * 600}, Code.INTERNAL, "INVALID_ACTOR_KEY", "key"),
        ({"action": "gone"}, Code.NOT_FOUND, "UNKNOWN_ACTION", "gone"),
    ],
)
async def an_uncaught_refusal_is_a_crash_of_the_calling_action(
    server: str,
    call: dict[str, Any],
    code: Code,
    reason: str,
    cause: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with served(server, Careless, Picky) as client:
        with pytest.raises(CallError, match=cause) as raised:
            await client.call("Careless", "c", "relay", {"action": "take", "argument": 1, **call})
    assert (raised.value.code, raised.value.reason, raised.value.crashed) == (code, reason, True)
    assert "action relay of Careless/c failed" in caplog.text


async def a_declared_error_of_a_called_actor_passes_unchanged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    kit = TestKit(Careless)
    kit.add(Picky)
    with pytest.raises(ActorError, match="TOO_LOW") as raised:
        await kit.call("relay", {"action": "take", "argument": 1})
    assert (raised.value.code, raised.value.crashed) == (Code.INVALID_ARGUMENT, False)
    assert not caplog.records


async def an_invalid_argument_is_logged_as_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(CallError, match="INVALID_ARGUMENT_PAYLOAD"):
        await TestKit(Picky).call("take", "x")
    assert [record.levelno for record in caplog.records] == [logging.WARNING]


def check(text: str) -> None:
    errors = {"down": ConnectionError, "value": ValueError, "key": KeyError}
    if text in errors:
        raise errors[text]("no such breed")


@dataclass
class Booking:
    breed: str = ""

    def __post_init__(self) -> None:
        check(self.breed)


class Constructed:
    def __init__(self, value: dict[str, str]) -> None:
        check(value["breed"])


class Registered(Constructed):
    pass


json_type(Registered, write=str, read=Registered)


class ModelLike:
    model_validate = Constructed


@dataclass
class Readers:
    record: list[Booking] | None = None
    constructed: Constructed | None = None
    registered: Registered | None = None
    model: ModelLike | None = None
    union: int | Booking = 0


class Vet(JsonActor[Booking]):
    @action
    async def book(self, ctx: Context[Booking], readers: Readers) -> None:
        pass

    @action
    async def either(self, ctx: Context[Booking], one: Booking | dict[str, str]) -> str:
        return type(one).__name__


@pytest.mark.parametrize("field", ["record", "constructed", "registered", "model", "union"])
async def only_a_conventional_exception_shows_its_text_to_the_caller(
    field: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def refusal(breed: str) -> str:
        value = {"breed": breed}
        with pytest.raises(CallError) as raised:
            await TestKit(Vet).call("book", {field: [value] if field == "record" else value})
        error = raised.value
        assert (error.code, error.reason) == (Code.INVALID_ARGUMENT, "INVALID_ARGUMENT_PAYLOAD")
        assert not error.crashed
        return error.message

    hidden = await refusal("down")
    assert "no such breed" not in hidden
    for part in (f"cannot be read: {field}", "ConnectionError", "host's log"):
        assert part in hidden
    assert "ConnectionError: no such breed" in caplog.text and ", in check" in caplog.text

    caplog.clear()
    for breed in ("value", "key"):
        assert "no such breed" in await refusal(breed)
    assert "Traceback" not in caplog.text


async def a_union_tries_its_next_type_after_any_exception() -> None:
    assert await TestKit(Vet).call("either", {"breed": "down"}) == "dict"


async def a_stored_state_is_unreadable_with_the_text_of_any_exception() -> None:
    with pytest.raises(CallError, match=r"STATE_UNREADABLE.*no such breed"):
        await TestKit(Vet, stored={"breed": "down"}).call("book", {})
