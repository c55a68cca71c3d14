"""Tests for forks, signals and proxies in the application's process."""

import asyncio
import os
import signal
from pathlib import Path
from subprocess import PIPE

import pytest

from callboard import Client
from callboard.signals import on_shutdown_signal
from fake_node import NOBODY, FakeNode

FORKING = Path(__file__).with_name("forking.py")


async def _forking(how: str) -> list[str]:
    async with FakeNode() as node, node.program(FORKING, how, stdout=PIPE, stderr=PIPE) as process:
        printed, complaints = await process.communicate()
        assert (process.returncode, complaints) == (0, b"")
        return printed.decode().splitlines()


async def a_blocking_client_works_on_both_sides_of_a_fork() -> None:
    assert await _forking("preloaded") == ["before", "child", "parent"]


async def a_forked_process_pool_leaves_the_connections_alone() -> None:
    first, together, worker, opened = await _forking("pool")
    assert (first, together) == ("before", "[0, 1, 4, 9, 0, 1, 2, 3]")
    assert "spawn" in worker
    assert "spawn" in opened


async def a_killed_host_disconnects_immediately_despite_forked_children() -> None:
    async with FakeNode() as node, node.program(FORKING, "host") as host:
        session = await node.accept()
        session.run("Renderer", "r", ("work", b""))
        worker = int((await session.result()).reply.data)
        try:
            gone = asyncio.Event()
            session.context.add_done_callback(lambda _: gone.set())
            host.kill()
            await gone.wait()
            os.kill(worker, 0)  # it is still there
            await host.wait()
        finally:
            os.kill(worker, signal.SIGKILL)


async def a_client_is_cleaned_up_with_its_event_loop() -> None:
    assert await _forking("loops") == [str(number) for number in range(20)]


async def a_signal_reaches_the_host_and_the_previous_handler() -> None:
    told: list[int] = []
    stop = asyncio.Event()
    before = signal.signal(signal.SIGTERM, lambda number, frame: told.append(number))
    try:
        with on_shutdown_signal(lambda _: stop.set()):
            signal.raise_signal(signal.SIGTERM)
            await stop.wait()
            assert told == [signal.SIGTERM]
            signal.raise_signal(signal.SIGTERM)
            assert told == [signal.SIGTERM] * 2
    finally:
        signal.signal(signal.SIGTERM, before)


async def a_loopback_connection_bypasses_the_proxy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("http_proxy", f"http://{NOBODY}")
    monkeypatch.setenv("grpc_proxy", f"http://{NOBODY}")
    async with FakeNode() as node:
        for address in (node.address, f"localhost:{node.port}", f"LocalHost:{node.port}"):
            async with Client(address) as client:
                assert await client.call("T", "k", "a", 7) == 7
