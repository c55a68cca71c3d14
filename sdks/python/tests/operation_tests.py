"""A host in production: its health, shutdown, reconnects, log and environment."""

import asyncio
import logging
import random
from pathlib import Path
from typing import Any

import pytest

from callboard import CallError, Code, Context, Host, HostError, JsonActor, Retry, action
from callboard.backoff import Backoff
from callboard.connectionconfig import ConnectionConfig
from callboard.retries import retried
from callboard.testing import TestKit
from cart import Cart
from fake_node import FakeNode


async def the_health_of_a_host_follows_its_session() -> None:
    async with FakeNode() as node:
        host = Host(Cart, server=node.address)
        assert host.health().reason == "the host has not been started"
        async with host:
            session = await node.sessions.get()
            assert not host.health().connected
            await session.welcome()
            await host.ready()
            assert (host.health().nodes, host.health().reason) == ((node.address,), None)
            session.end()
            session = await node.sessions.get()
            lost = host.health()
            assert not lost.connected
            assert lost.reason == f"no session with {node.address}: the node closed the session"
            ready = asyncio.create_task(host.ready())
            await session.welcome()
            await ready
            assert host.health().connected
            session.end()
        assert host.health().reason == "the host is shutting down"
        with pytest.raises(HostError, match="drained"):
            await host.ready()


async def a_host_drains_after_the_web_server_of_its_process() -> None:
    path = Path(__file__).with_name("beside_web.py")
    async with FakeNode() as node, node.program(path, stdout=asyncio.subprocess.PIPE) as program:
        assert program.stdout
        session = await node.accept()
        port = int(await program.stdout.readline())
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        await reader.readline()
        program.terminate()
        assert await program.stdout.readline() == b"stopped listening\n"
        for _ in range(3):  # a Drain frame would come before one of the results
            session.run("Cart", "c", ("items", b""))
            await session.result()
        writer.write(b"\n")
        assert await reader.readline() == b"True\n"
        writer.close()
        await session.finish_drain()
        assert await program.wait() == 0


@pytest.fixture
def delays(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Records the upper bound of each backoff delay, and skips the wait."""
    drawn: list[float] = []
    draw = Backoff.next

    def record(backoff: Backoff) -> float:
        drawn.append(draw(backoff))
        return 0.0

    monkeypatch.setattr(random, "uniform", max)
    monkeypatch.setattr(Backoff, "next", record)
    return drawn


async def a_host_looks_for_its_node_several_times_a_second(delays: list[float]) -> None:
    async with FakeNode() as node, Host(Cart, server=node.address):
        for _ in range(10):
            (await node.sessions.get()).end()
    assert len(delays) >= 9 and max(delays) < 0.5


@pytest.mark.parametrize("code", [Code.UNAVAILABLE, Code.RESOURCE_EXHAUSTED])
async def only_a_node_that_rejects_calls_causes_a_long_backoff(
    code: Code, delays: list[float]
) -> None:
    async def attempt(deadline: float, remaining: float) -> None:
        if len(delays) < 10:
            raise CallError(code, "ANY", "not now", retry=Retry.SAFE)

    await retried(attempt, 60, "id")
    assert (max(delays) < 0.5) == (code == Code.UNAVAILABLE)


class Noisy(JsonActor[list[str]]):
    """Writes its caller's text to the log in every possible way."""

    @action
    async def fail(self, ctx: Context[list[str]], text: str) -> None:
        ctx.log.warning("got %s", text)
        error = ValueError(text)
        error.__notes__ = [text]
        raise RuntimeError(text) from error

    @action
    async def grow(self, ctx: Context[list[str]]) -> None:
        ctx.state.append("x" * 2_200_000)

    @action
    async def answer(self, ctx: Context[list[str]]) -> str:
        return "x" * 1_200_000


async def a_caller_cannot_forge_a_log_line(caplog: pytest.LogCaptureFixture) -> None:
    text = "a\nFORGED\r\x1b[2J\x9b\u2028\u202e"
    kit = TestKit(Noisy, text)
    for name in ("fail", text):
        with pytest.raises(CallError):
            await kit.call(name, text)
    formatter = logging.Formatter("LOG %(actor)s %(message)s", defaults={"actor": ""})
    lines = "\n".join(map(formatter.format, caplog.records)).split("\n")
    assert len(caplog.records) == 3
    assert all(line.startswith(("LOG ", "  | ")) and line.isprintable() for line in lines)
    assert "  | RuntimeError: a\\nFORGED\\r\\x1b[2J\\x9b\\u2028\\u202e" in lines


@pytest.mark.parametrize(
    ("name", "reason", "remedy"),
    [("grow", "STATE_TOO_LARGE", "several actors"), ("answer", "PAYLOAD_TOO_LARGE", "in parts")],
)
async def a_turn_over_a_size_limit_is_logged_with_a_remedy(
    name: str, reason: str, remedy: str, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(CallError, match=remedy):
        await TestKit(Noisy, "n").call(name)
    assert f"Noisy/n: action {name} (attempt 1) was discarded: {reason}" in caplog.text


@pytest.mark.parametrize(
    "form", ["{}\r", '"{}"\r\n', " '{}' ", '" {} "', "\ufeff{}", '\ufeff "\ufeff{}"']
)
def an_environment_variable_is_stripped_of_quotes_and_padding(
    form: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    values = {"SERVER": "localhost:1", "TOKEN": "cb_1", "HOST_VERSION": "v2"}
    for name, value in {**values, "CA": "", "CERT": "", "CERT_KEY": ""}.items():
        monkeypatch.setenv(f"CALLBOARD_{name}", form.format(value))
    access = ConnectionConfig()
    assert access.addresses == ["localhost:1"]
    assert access.metadata() == (("authorization", "Bearer cb_1"),)
    host: Any = Host(Cart)
    assert host._config.labels == {"version": "v2"}
