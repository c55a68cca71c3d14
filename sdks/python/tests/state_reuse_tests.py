"""Tests that actions cannot tell when a host skips decoding or encoding a state."""

from dataclasses import dataclass, field
from typing import Any

import pytest

from callboard import ActorError, CallError, Code, Context, Host, JsonActor, action
from callboard.statecache import CACHED_BYTES_MAX, CACHED_STATES_MAX, StateCache
from callboard.testing import TestKit
from fake_node import FakeNode, json_payload
from real_node import served


@dataclass
class Items:
    names: list[str] = field(default_factory=list)


class Pantry(JsonActor[Items]):
    leaked = Items()

    @action
    async def put(self, ctx: Context[Items], name: str) -> list[str]:
        Pantry.leaked = ctx.state
        ctx.state.names.append(name)
        if name == "bad":
            raise ActorError(Code.FAILED_PRECONDITION, "BAD")
        return ctx.state.names


async def a_turn_sees_only_committed_changes(server: str) -> None:
    async with served(server, Pantry) as client:
        pantry = client.ref("Pantry", "rollback")
        await pantry.call("put", "a")
        Pantry.leaked.names.append("after the turn")
        assert await pantry.call("put", "b") == ["a", "b"]
        with pytest.raises(CallError, match="BAD"):
            await pantry.call("put", "bad")
        assert await pantry.call("put", "c") == ["a", "b", "c"]


async def the_state_from_the_node_replaces_the_remembered_one() -> None:
    async with FakeNode() as node, Host(Pantry, server=node.address, drain_timeout=0):
        session = await node.accept()
        session.run("Pantry", "k", ("put", b'"a"'))
        await session.result()
        session.run("Pantry", "k", ("put", b'"c"'), state=json_payload('{"names":["b"],"new":1}'))
        session.run("Pantry", "k", ("put", b'"d"'), state=(await session.result()).state)
        assert (await session.result()).state.data == b'{"names":["b","c","d"],"new":1}'


@dataclass
class Priced:
    rate = 1

    def __post_init__(self) -> None:
        self._rate = Priced.rate


class Till(JsonActor[list[Priced]]):
    @action
    async def sell(self, ctx: Context[list[Priced]]) -> int:
        ctx.state.append(Priced())
        return ctx.state[0]._rate


async def a_state_with_its_own_code_is_decoded_for_each_call(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    kit = TestKit(Till)
    await kit.call("sell")
    monkeypatch.setattr(Priced, "rate", 2)
    assert await kit.call("sell") == 2


class Untyped(JsonActor[Any]):
    @action
    async def assign(self, ctx: Context[Any], state: Any) -> None:
        ctx.state = state


@pytest.mark.parametrize(
    ("state", "is_change"),
    [(b'{"a":1,"b":2.5}', False), (b'{"a":true,"b":2.5}', True), (b'{"b":2.5,"a":1}', True)],
)
async def only_a_change_rewrites_a_state_in_another_format(state: bytes, is_change: bool) -> None:
    async with FakeNode() as node, Host(Untyped, server=node.address, drain_timeout=0):
        session = await node.accept()
        session.run("Untyped", "k", ("assign", state), state=json_payload(' {"a": 1, "b": 2.50} '))
        result = await session.result()
        assert result.HasField("reply")
        assert result.state.data == (state if is_change else b"")


@pytest.mark.parametrize(("size", "most"), [(1, CACHED_STATES_MAX), (CACHED_BYTES_MAX // 4, 4)])
def the_cache_is_bounded(size: int, most: int) -> None:
    cache = StateCache()
    keys = [str(number) for number in range(2 * most)]
    for key in keys:
        cache.put(key, (None, bytes(size)))
    assert 0 < sum(cache.take(key) is not None for key in keys) <= most
