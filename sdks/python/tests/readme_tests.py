"""The README's programs, run as a reader would."""

import importlib
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from callboard import ActorError, Code, Host
from callboard.protocol.callboard.gateway.v1.gateway_pb2 import InvokeRequest, InvokeResponse
from callboard.testing import TestKit
from fake_node import FakeNode
from loop import LOOP
from real_node import TIMEOUT, binary, real_node

README = Path(__file__).parents[1] / "README.md"
MARKED = re.compile(r"<!-- test: (\S+) -->\n```python\n(.*?)```", re.DOTALL)


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with the README's programs, which tests can also import."""
    found = MARKED.findall(README.read_text())
    assert {name for name, _ in found} == {
        "greeter.py",
        "caller.py",
        "test_greeter.py",
        "test_on_a_node.py",
        "test_poet.py",
        "test_refund.py",
        "invoices.py",
        "jobs.py",
        "lots.py",
        "orders.py",
        "reports.py",
        "trips.py",
        "watch.py",
        "web.py",
        "workers.py",
    }
    for name, text in found:
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    return tmp_path


def the_tests_of_the_readme_pass(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CALLBOARD", str(binary()))
    command = [sys.executable, "-m", "pytest", "-q"]
    done = subprocess.run(command, cwd=programs, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "5 passed" in done.stdout, done.stdout


def all_programs_of_the_readme_pass_mypy(programs: Path) -> None:
    names = ["greeter.py", "caller.py", "jobs.py", "orders.py", "reports.py", "trips.py"]
    names += ["invoices.py", "lots.py", "watch.py", "web.py", "workers.py", "test_refund.py"]
    names += ["test_poet.py"]
    command = [sys.executable, "-m", "mypy", "--strict", *names]
    done = subprocess.run(command, cwd=programs, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout


def the_readme_reports_sample_survives_ctrl_c(programs: Path) -> None:
    program = Path(__file__).with_name("readme_reports.py")
    subprocess.run([sys.executable, program], cwd=programs, check=True, timeout=300)


async def the_readme_actors_behave_as_documented(programs: Path) -> None:
    queue = TestKit(importlib.import_module("jobs").Queue, state=["wash", "dry"])
    assert [job async for job in queue.ref.stream("drain")] == ["wash", "dry"]
    lot = TestKit(importlib.import_module("lots").Lot)
    for amount in (5, 6):
        await lot.call("bid", amount)
        await lot.clock.advance(29)
    assert lot.state.open
    await lot.clock.advance(1)
    assert not lot.state.open
    orders = TestKit(importlib.import_module("orders").Orders, "o1")
    orders.stub("Warehouse", {"ship": lambda effect: f"shipped {effect.argument[1]}"})
    assert await orders.call("pay", 5) == 5
    assert [one.action for one in orders.effects] == ["note", "remind"]
    assert await orders.call("ship", "here") == "shipped here"
    await orders.publish("prices", {"pen": 2})
    assert orders.state.prices == 1
    trips = TestKit(importlib.import_module("trips").Trips, "t1")
    trips.stub("Hotel", {"book": None, "cancel": None})
    trips.stub("Flight", {"book": ActorError(Code.FAILED_PRECONDITION, "FULL")})
    await trips.call("book", {"id": "t1", "hotel": "h", "flight": "f"})
    await trips.deliver()
    assert trips.state.saga.status == "compensated"
    assert [one.action for one in trips.calls] == ["book", "book", "cancel"]


async def the_host_and_the_caller_of_the_readme_work_together(programs: Path) -> None:
    async with FakeNode() as node, node.program("greeter.py", cwd=programs):
        session = await node.accept()

        async def forward(request: InvokeRequest) -> InvokeResponse:
            session.run(request.actor.type, "en", (request.action, request.payload.data))
            return InvokeResponse(payload=(await session.result()).reply)

        node.answer = forward
        async with node.program("caller.py", cwd=programs, stdout=subprocess.PIPE) as caller:
            printed, _ = await caller.communicate()
        assert printed == b"Hello Ada, you are number 1\n"


@pytest.mark.parametrize("booking_is_lost", [False, True])
async def a_compensation_frees_a_room_only_if_it_was_booked(
    programs: Path, booking_is_lost: bool
) -> None:
    sample = importlib.import_module("trips")
    kit = TestKit(sample.Trips, "t1")
    kit.add(sample.Hotel)
    kit.stub("Flight", {"book": ActorError(Code.FAILED_PRECONDITION, "FULL")})
    if booking_is_lost:
        booking = ("Hotel", "book")
        kit.inject(
            lambda call: "crashed-host" if (call.target.type, call.action) == booking else None
        )
    await kit.call("book", {"id": "t1", "hotel": "h", "flight": "f"})
    await kit.clock.advance(3600)
    assert kit.state.saga.status == "compensated"
    assert kit.state.saga.error.step == ("hotel" if booking_is_lost else "flight")
    assert kit.state_of(kit.actor_id("Hotel", "h")) == sample.Rooms(0, {"t1": "cancelled"})


async def a_read_only_action_commits_nothing(programs: Path) -> None:
    kit = TestKit(importlib.import_module("greeter").Greeter)
    await kit.call("greet", "Ada")
    assert (await kit.call("count"), kit.revision) == (1, 1)


async def _register_greeter(address: str) -> None:
    async with Host(importlib.import_module("greeter").Greeter, server=address) as host:
        await host.ready()


def the_workers_of_the_readme_serve_calls(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with real_node() as address:
        monkeypatch.setenv("CALLBOARD_SERVER", address)
        # Once the node knows the type, a call waits for the workers to start.
        LOOP.run_until_complete(_register_greeter(address))
        with subprocess.Popen([sys.executable, "-m", "workers"], cwd=programs) as host:
            try:
                printed = subprocess.check_output([sys.executable, "caller.py"], cwd=programs)
            finally:
                host.terminate()
        assert (printed, host.returncode) == (b"Hello Ada, you are number 1\n", 0)


@pytest.mark.parametrize("workers", ["1", "2"])
def the_web_app_finishes_a_request_after_sigterm(programs: Path, workers: str) -> None:
    command = [sys.executable, "-m", "uvicorn", "web:app", "--port", "0"]
    with (
        real_node() as address,
        subprocess.Popen(
            command,
            cwd=programs,
            env={**os.environ, "CALLBOARD_SERVER": address, "CALLBOARD_HOST_WORKERS": workers},
            start_new_session=True,
            stderr=subprocess.PIPE,
            text=True,
        ) as web,
    ):

        def logged(pattern: str) -> re.Match[str]:
            assert web.stderr
            return next(found for line in web.stderr if (found := re.search(pattern, line)))

        try:
            port = int(logged(r"running on http://127.0.0.1:(\d+)")[1])
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            assert opener.open(f"http://127.0.0.1:{port}/ready", timeout=TIMEOUT).status == 200
            with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:
                connection.sendall(
                    b"POST /greet HTTP/1.1\r\nHost: web\r\nContent-Type: application/json\r\n"
                    b"Content-Length: 5\r\nExpect: 100-continue\r\n\r\n"
                )
                response = connection.makefile("rb")
                assert b"100 Continue" in response.readline()
                os.killpg(web.pid, signal.SIGTERM)
                logged("Waiting for connections to close")
                connection.sendall(b'"Ada"')
                assert b"Hello Ada, you are number 1" in response.read()
            logged("Application shutdown complete")
            web.wait(TIMEOUT)
        finally:
            web.kill()
