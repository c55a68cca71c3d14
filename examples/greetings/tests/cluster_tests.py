"""Tests the greeting hosts against a real cluster as nodes join.

Needs `callboard` on the PATH. Starts its own PostgreSQL.
"""

import asyncio
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from callboard import CallError, Client

HERE = Path(__file__).resolve().parent.parent
POSTGRES = HERE.parents[1] / "tests" / "scripts" / "postgres.sh"
#: The timeout in seconds, far longer than any step takes on a busy machine.
TIMEOUT = 120
POLL = 0.05


@contextmanager
def database() -> Iterator[str]:
    """Starts a temporary database and yields its URL."""
    server = subprocess.Popen([POSTGRES, "run"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    assert server.stdin and server.stdout
    try:
        yield server.stdout.readline().strip()
    finally:
        server.stdin.close()
        server.wait(TIMEOUT)


@contextmanager
def process(*command: str | Path, **environment: str) -> Iterator[subprocess.Popen[str]]:
    """Starts a process and kills it when the context exits."""
    running = subprocess.Popen(
        command, cwd=HERE, stdout=subprocess.PIPE, text=True, env={**os.environ, **environment}
    )
    try:
        yield running
    finally:
        running.send_signal(signal.SIGKILL)
        running.wait(TIMEOUT)


@contextmanager
def node(folder: Path, store: str, *join: str) -> Iterator[dict[str, Any]]:
    """Starts a node and yields the startup information that it prints."""
    free = "127.0.0.1:0"
    settings = [f"store.url={store}", "cluster.secret=what the nodes of a test know each other by"]
    listens = ["--listen", free, "--admin", free, "--peer-listen", free, "--data", str(folder)]
    sets = [part for setting in settings for part in ("--set", setting)]
    with process("callboard", "-q", "-o", "jsonl", "serve", *listens, *sets, *join) as running:
        assert running.stdout
        yield json.loads(running.stdout.readline())


def host(name: str, server: str) -> Any:
    """Starts a greeting host."""
    return process(sys.executable, "main.py", name, CALLBOARD_SERVER=server)


def book(server: str) -> dict[str, list[str]]:
    """Returns the sorted host names that greeted each node, or an empty dict if the call fails."""

    async def ask() -> Any:
        async with Client(server) as client:
            try:
                return await client.ref("Greetings").call("show", timeout=5)
            except CallError:
                return {}

    return {number: sorted(greeted["hosts"]) for number, greeted in asyncio.run(ask()).items()}


def until(happened: Callable[[], bool], what: Callable[[], object]) -> None:
    """Polls until `happened` returns true, or fails after the timeout."""
    end = time.monotonic() + TIMEOUT
    while not happened():
        assert time.monotonic() < end, what()
        time.sleep(POLL)


def every_node_that_joins_is_greeted_by_every_host(tmp_path: Path) -> None:
    with ExitStack() as stack:
        store = stack.enter_context(database())
        first = stack.enter_context(node(tmp_path / "1", store, "--bootstrap-expect", "1"))
        server = first["address"]
        greeted = {str(first["nodeId"]): ["h1", "h2"]}
        for name in ("h1", "h2"):
            stack.enter_context(host(name, server))
        until(lambda: book(server) == greeted, lambda: book(server))
        second = stack.enter_context(node(tmp_path / "2", store, "--join", first["peerAddress"]))
        greeted[str(second["nodeId"])] = ["h1", "h2"]
        until(lambda: book(server) == greeted, lambda: book(server))
        # A host that connects later, through the second node, greets the existing nodes.
        stack.enter_context(host("h3", second["address"]))
        for hosts in greeted.values():
            hosts.append("h3")
        until(lambda: book(server) == greeted, lambda: book(server))


def a_cluster_without_addresses_greets_all_its_nodes() -> None:
    (documented,) = re.findall(r"```text\n(.*?)```", (HERE / "README.md").read_text(), re.DOTALL)
    with database() as store:
        command = [sys.executable, "cluster.py", store]
        assert subprocess.check_output(command, cwd=HERE, text=True, timeout=TIMEOUT) == documented


def the_readme_commands_print_the_documented_output() -> None:
    readme = (HERE / "README.md").read_text()
    ((command, says),) = re.findall(r"^(callboard invoke .*?) +# (.*)$", readme, re.MULTILINE)
    dev = ["callboard", "-q", "-o", "jsonl", "dev", "--ephemeral", "--port", "0", "--admin-port", "0"]
    with process(*dev) as running:
        assert running.stdout
        server = json.loads(running.stdout.readline())["address"]

        def shown() -> object:
            environment = {**os.environ, "CALLBOARD_SERVER": server}
            done = subprocess.run(["sh", "-c", command], check=False, stdout=subprocess.PIPE, env=environment)
            shown: dict[str, dict[str, object]] = json.loads(done.stdout or "{}")
            # The test's node uses a different port from the README.
            return {number: {**greeted, "address": "127.0.0.1:7070"} for number, greeted in shown.items()}

        with host("h1", server):
            until(lambda: shown() == json.loads(says), shown)
