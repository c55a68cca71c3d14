"""The kit that starts a real node. The README's tests cover queries, projections and timers."""

import socket
import time
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import pytest

from callboard import ActorError, Code, Context, JsonActor, action
from callboard.testing import TestNode
from real_node import binary


@pytest.fixture(autouse=True)
def program(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))


@dataclass
class Balance:
    cents: int = 0


@dataclass
class DailyBalance:
    cents: int = 0
    by_day: dict[str, int] = field(default_factory=dict)


class Account(JsonActor[Balance]):
    @action()
    async def add(self, ctx: Context[Balance], cents: int) -> int:
        ctx.state.cents += cents
        return ctx.state.cents

    @action()
    async def refuse(self, ctx: Context[Balance]) -> None:
        metadata: Any = {"left": 3}
        raise ActorError(Code.FAILED_PRECONDITION, "SOLD_OUT", metadata=metadata)


class SecondAccount(JsonActor[DailyBalance]):
    type_name = "Account"

    @action()
    async def add(self, ctx: Context[DailyBalance], cents: int) -> DailyBalance:
        ctx.state.by_day["monday"] = cents
        return ctx.state


class Watch(JsonActor[None]):
    @action()
    async def read(self, ctx: Context[None]) -> list[float]:
        return [ctx.now().timestamp(), ctx.deadline.timestamp()]


async def the_time_and_the_deadline_follow_the_test_clock() -> None:
    day = timedelta(days=1).total_seconds()
    async with TestNode(Watch) as node:
        await node.advance(day)
        before = time.time()
        now, deadline = await node.client.call("Watch", "w", "read")
        assert before <= now - day <= time.time()
        assert deadline > now


async def a_deploy_keeps_the_states() -> None:
    async with TestNode(Account) as node:
        await node.client.call("Account", "a", "add", 5)
        await node.deploy(SecondAccount)
        reply = await node.client.call("Account", "a", "add", 7)
        assert reply == {"cents": 5, "by_day": {"monday": 7}}


async def a_state_is_read_with_the_class_of_its_actor() -> None:
    async with TestNode(Account) as node:
        await node.client.call("Account", "a", "add", 5)
        assert (await node.client.get_state(Account, "a")).state == Balance(5)


async def the_variables_that_point_to_another_cluster_are_ignored(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("CALLBOARD_SERVER", "https://127.0.0.1:1")
    monkeypatch.setenv("CALLBOARD_CA", "missing.pem")
    monkeypatch.setenv("CALLBOARD_TOKEN", "other")
    monkeypatch.setenv("CALLBOARD_HOST_TYPES", "Other")
    monkeypatch.setenv("CALLBOARD__STORE__URL", "postgres://127.0.0.1:1/other")
    async with TestNode(Account) as node:
        assert await node.client.call("Account", "a", "add", 5) == 5


async def a_missing_program_is_reported_with_the_ways_to_provide_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("CALLBOARD", "no-such-callboard")
    with pytest.raises(RuntimeError, match=r"no-such-callboard.*on the PATH, or set CALLBOARD"):
        await TestNode(Account).__aenter__()


async def the_refusal_to_advance_is_reported_and_the_node_stops_with_its_block() -> None:
    node = TestNode(Account)
    with pytest.raises(RuntimeError, match=r"cannot advance the clock: .*at most"):
        async with node:
            await node.advance(timedelta(days=36500))
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", int(node.server.rpartition(":")[2])))


async def a_number_in_the_metadata_of_an_error_arrives_as_text() -> None:
    async with TestNode(Account) as node:
        with pytest.raises(ActorError) as refused:
            await node.client.call("Account", "a", "refuse")
    assert (refused.value.reason, refused.value.metadata["left"]) == ("SOLD_OUT", "3")
