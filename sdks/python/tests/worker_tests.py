"""Tests for hosts with worker processes."""

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from subprocess import PIPE
from typing import Any
from uuid import uuid4

import pytest

from callboard import Client, Host, HostError
from callboard.protocol.callboard.host.v1.host_pb2 import Drained, NodeFrame
from callboard.testing import TestNode
from callboard.workercount import usable_cores
from cart import Cart
from fake_node import FakeNode
from real_node import TIMEOUT, binary, until

PROGRAM = str(Path(__file__).with_name("worker_host.py"))
PRELUDE = """
import asyncio, os, socket, threading
from callboard import *
class Idle(JsonActor[int]):
    @action
    async def rest(self, ctx) -> None: ...
"""
#: A drain timeout that outlasts a test's time limit.
LONG_DRAIN = 1000


@contextlib.asynccontextmanager
async def python(server: str, *arguments: str) -> AsyncIterator[asyncio.subprocess.Process]:
    """Runs Python in a process group of its own."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        *arguments,
        env={**os.environ, "CALLBOARD_SERVER": server},
        stdin=PIPE,
        stdout=PIPE,
        stderr=PIPE,
        start_new_session=True,
    )
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


@dataclass
class Supervised:
    """A running `worker_host.py`."""

    process: asyncio.subprocess.Process
    client: Client
    type_name: str

    async def line(self) -> str:
        assert self.process.stdout
        return (await self.process.stdout.readline()).decode().strip()

    async def ask(self, command: str) -> str:
        assert self.process.stdin
        self.process.stdin.write(f"{command}\n".encode())
        return await self.line()

    async def draining(self) -> None:
        await until(lambda: self.ask("health"), lambda health: health == "False 0")

    async def hold(self, pipe: Path) -> tuple[asyncio.Task[Any], int]:
        """Starts a turn that runs until `release`. Returns the call and the worker's process id."""
        os.mkfifo(pipe)
        call = asyncio.create_task(self.client.call(self.type_name, pipe.name, "hold", str(pipe)))
        return call, int(await self.line())

    async def ended(self) -> tuple[int | None, bytes, bytes]:
        """Waits until the output closes, which shows that all workers have exited too."""
        printed, logged = await self.process.communicate()
        return self.process.returncode, printed, logged


async def release(pipe: Path) -> None:
    await asyncio.to_thread(pipe.write_text, "")


@contextlib.asynccontextmanager
async def supervised(server: str, drain_timeout: int = LONG_DRAIN) -> AsyncIterator[Supervised]:
    name = f"Job{uuid4().hex}"
    async with (
        python(server, PROGRAM, name, str(drain_timeout)) as process,
        Client(server, timeout=TIMEOUT) as client,
    ):
        host = Supervised(process, client, name)
        assert await host.ask("ready") == "True 2"
        yield host


@pytest.mark.parametrize(
    ("send", "number"),
    [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGTERM), (os.killpg, signal.SIGINT)],
)
async def a_signal_drains_all_workers(server: str, tmp_path: Path, send: Any, number: int) -> None:
    async with supervised(server) as host:
        first, one = await host.hold(tmp_path / "a")
        second, other = await host.hold(tmp_path / "b")
        assert len({one, other, host.process.pid}) == 3
        send(host.process.pid, number)
        await host.draining()
        await release(tmp_path / "a")
        await release(tmp_path / "b")
        assert (await first, await second) == (1, 1)
        assert await host.ended() == (0, b"after the host\n", b"")


async def a_second_signal_ends_all_processes(server: str) -> None:
    async with supervised(server) as host:
        await host.client.send(host.type_name, "k", "hang")
        await host.line()
        host.process.terminate()
        await host.draining()
        host.process.terminate()
        assert (await host.ended())[:2] == (-signal.SIGTERM, b"")


@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGKILL, -9)])
async def a_hanging_worker_ends_after_the_drain_timeout(
    server: str, number: int, code: int
) -> None:
    async with supervised(server, drain_timeout=0) as host:
        await host.client.send(host.type_name, "k", "hang")
        await host.line()
        host.process.send_signal(number)
        assert (await host.ended())[0] == code


async def the_workers_drain_when_the_supervisor_is_killed(server: str, tmp_path: Path) -> None:
    async with supervised(server) as host:
        call, _ = await host.hold(tmp_path / "a")
        host.process.kill()
        await until(lambda: asyncio.sleep(0, host.process.returncode), bool)
        await release(tmp_path / "a")
        assert await call == 1
        assert await host.ended() == (-signal.SIGKILL, b"", b"")


async def a_dead_worker_is_replaced(server: str, tmp_path: Path) -> None:
    async with supervised(server) as host:
        call, worker = await host.hold(tmp_path / "a")
        os.kill(worker, signal.SIGKILL)
        assert int(await host.line()) != worker
        assert host.process.stderr
        logged = await host.process.stderr.readline()
        assert f"{worker} was killed by signal 9; restarting" in logged.decode()
        assert (await host.ask("health")).startswith("True")
        await release(tmp_path / "a")
        assert await call == 2
        assert await host.ask("ready") == "True 2"


async def a_subprocess_of_an_action_is_neither_a_worker_nor_an_orphan(server: str) -> None:
    program = "async def main():\n async with Host(Idle): print('inside')\nrun(main())"
    async with supervised(server) as host:
        assert await host.client.call(host.type_name, "k", "spawn", PRELUDE + program) == "inside\n"
        host.process.terminate()
        assert (await host.ended())[0] == 0


async def the_workers_divide_the_credits() -> None:
    program = PRELUDE + "os.environ.clear()\nrun(serve(Idle, workers=2, credits=5, server=%r))"
    async with FakeNode() as node, python(node.address, "-c", program % node.address):
        hellos = [(await (await node.sessions.get()).next("hello")).hello for _ in range(2)]
        assert sorted(one.credits for one in hellos) == [2, 3]
        assert hellos[0].instance_id != hellos[1].instance_id


async def a_permanent_drain_reaches_every_worker() -> None:
    async with FakeNode() as node, python(node.address, PROGRAM, "Job", "60") as process:
        sessions = [await node.accept(), await node.accept()]
        assert process.stdin
        process.stdin.write(b"ready\nretire\n")
        for session in sessions:
            assert (await session.next("drain")).drain.permanent
            session.send(NodeFrame(drained=Drained()))
            await session.closed()
            session.end()
        assert await process.wait() == 0


SERVE = "run(serve(Idle, workers=2))"
FAILURES = {
    "the node refused the actor types": "class Bad(Idle, queries={'q': 'NONSENSE'}): ...\n"
    "run(serve(Bad, workers=2))",
    "Address already in use": f"held = socket.socket(socket.AF_UNIX)\nheld.bind('web')\n{SERVE}",
    "must start the same host": "run(serve(Idle, workers=2, system=f's{os.getpid()}'))",
    "only the first host": "async def main():\n"
    " async with Host(Idle, workers=2), Host(Idle, workers=2): ...\nrun(main())",
    "one of several tasks": "async def main():\n"
    " await asyncio.gather(serve(Idle, workers=2), asyncio.sleep(0))\nrun(main())",
    "started by a fork": f"os.wait() if os.fork() else {SERVE}",
    "main thread": f"threading.Thread(target=lambda: {SERVE}).start()",
}


@pytest.mark.parametrize("cause", FAILURES)
async def a_failed_start_names_its_cause_once(
    server: str, cause: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    async with python(server, "-c", PRELUDE + FAILURES[cause]) as process:
        logged = (await process.communicate())[1].decode()
        assert (logged.count("HostError: "), logged.count(cause)) == (1, 1), logged


async def only_the_test_node_ignores_the_variable(
    server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))
    monkeypatch.setenv("CALLBOARD_HOST_WORKERS", "2")
    async with TestNode(Cart):
        with pytest.raises(HostError, match="would run pytest again"):
            await Host(Cart, server=server).serve()


@pytest.mark.parametrize("value", [0, -1, 257, 1.5, True, "many"])
def an_invalid_count_names_its_setting(value: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CALLBOARD_HOST_WORKERS", str(value))
    with pytest.raises(ValueError, match=r"^workers must be"):
        Host(Cart, workers=value)
    with pytest.raises(ValueError, match=r"^CALLBOARD_HOST_WORKERS must be"):
        Host(Cart)


@pytest.mark.parametrize(
    ("cgroup", "files", "cores"),
    [
        ("0::/a/b", {"a/b/cpu.max": "max 100", "a/cpu.max": "250 100"}, 3),
        ("0::/", {"cpu.max": "1600 100"}, 8),
        ("3:cpu:/pod", {"cpu/cpu.cfs_quota_us": "50", "cpu/cpu.cfs_period_us": "100"}, 1),
        ("3:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100"}, 8),
    ],
)
def the_automatic_count_follows_affinity_and_quota(
    cgroup: str, files: dict[str, str], cores: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(8), raising=False)
    files = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {"proc/self/cgroup": cgroup, **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert usable_cores(tmp_path) == cores
