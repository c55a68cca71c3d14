"""A private LAN of machines that run nodes.

Each machine is a network namespace, with a veth pair to a bridge in the test's own namespace.
No namespace has a link to the real network. Nodes reach the database through its Unix socket.
"""

import ctypes
import json
import os
import re
import select
import subprocess
import time
import uuid
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import cached_property
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
CALLBOARD = os.environ.get("CALLBOARD", str(TARGET / "debug/callboard"))
SECRET = "the secret of the first cluster"
#: The test's own address on the LAN.
OBSERVER = "10.9.0.254"
#: The timeout in seconds, far longer than any step takes on a busy machine.
TIMEOUT = 90
CLONE_NEWNET = 0x40000000


def until(happened: Callable[[], object], what: Callable[[], object]) -> None:
    """Polls until `happened` returns a true value, or fails with `what` after the timeout."""
    end = time.monotonic() + TIMEOUT
    while not happened():
        assert time.monotonic() < end, what()
        time.sleep(0.1)


@dataclass
class Database:
    """A PostgreSQL server."""

    url: str
    socket_directory: str

    def create(self) -> str:
        """Creates a database and returns its URL."""
        name = f"test_{uuid.uuid4().hex}"
        socket = f"?host={self.socket_directory}"
        subprocess.run(
            ["psql", "-q", self.url + socket, "-c", f"CREATE DATABASE {name}"], check=True
        )
        return f"{self.url.rpartition('/')[0]}/{name}{socket}"


@dataclass
class Machine:
    """A network namespace."""

    address: str
    #: The command prefix that enters the namespace.
    enter: list[str]

    def ip(self, *commands: str) -> None:
        """Runs `ip` commands."""
        subprocess.run(
            [*self.enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True
        )


@dataclass
class Node:
    """A node's process."""

    machine: Machine
    process: subprocess.Popen[bytes]
    log: Path

    @cached_property
    def ready(self) -> Any:
        """Waits for the node to start, and returns the document that it prints."""
        output = self.process.stdout
        assert output
        line = output.readline() if select.select([output], [], [], TIMEOUT)[0] else b""
        assert line, self.log.read_text()
        return json.loads(line)

    def status(self) -> Any:
        """Returns the cluster status."""
        server = self.ready["address"].replace("0.0.0.0", "127.0.0.1")
        command = [
            *self.machine.enter,
            CALLBOARD,
            "-o",
            "json",
            "--server",
            server,
            "cluster",
            "status",
        ]
        return json.loads(subprocess.check_output(command))

    def ignored(self, reason: str) -> int:
        """Returns the number of packets that the node ignored for this reason."""
        port = int(self.ready["adminAddress"].rpartition(":")[2])
        with closing(HTTPConnection(self.machine.address, port, timeout=TIMEOUT)) as admin:
            admin.request("GET", "/metrics")
            metrics = admin.getresponse().read().decode()
        found = re.search(
            rf'callboard_discovery_packets_ignored_total{{reason="{reason}"}} (\d+)', metrics
        )
        return int(found[1]) if found else 0

    def kill(self) -> None:
        """Kills the node and waits for it to exit."""
        self.process.kill()
        self.process.wait()


class Network:
    """The LAN 10.9.0.0/24, which has no default route."""

    def __init__(self, stack: ExitStack, database: Database, directory: Path) -> None:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "failed to create a network namespace; run as root")
        self.stack = stack
        self.directory = directory
        self.store = database.create()
        self.switch = Machine(OBSERVER, [])
        self.switch.ip("link set lo up", "link add lan up type bridge mcast_snooping 0")
        self.switch.ip(f"address add {OBSERVER}/24 dev lan")

    def machine(self, number: int) -> Machine:
        """Adds a machine, with its own mounts, at 10.9.0.NUMBER."""
        holder = self._spawn(["unshare", "--net", "--mount", "sh", "-c", "echo; exec cat"])
        assert holder.stdout
        assert holder.stdout.readline(), "unshare failed"
        machine = Machine(
            f"10.9.0.{number}", ["nsenter", "--net", "--mount", f"--target={holder.pid}"]
        )
        self.switch.ip(
            f"link add p{number} up master lan type veth peer name eth0 netns {holder.pid}"
        )
        machine.ip(
            "link set lo up", f"address add {machine.address}/24 dev eth0", "link set eth0 up"
        )
        show = [*machine.enter, "ip", "link", "show", "eth0"]
        until(lambda: b"state UP" in subprocess.check_output(show), lambda: "eth0 is down")
        return machine

    def node(self, machine: Machine, name: str, settings: dict[str, str] | None = None) -> Node:
        """Starts a node on the data directory `name`. By default, it is one of three."""
        defaults = {
            **{f"listen.{port}": "0.0.0.0:0" for port in ("gateway", "peer", "admin")},
            "cluster.peers": "udp",
            "cluster.bootstrap_expect": "3",
            "cluster.secret": SECRET,
            "store.url": self.store,
            "node.data": str(self.directory / name),
        }
        flags = [f"--set={key}={value}" for key, value in (defaults | (settings or {})).items()]
        log = self.directory / f"{name}.log"
        with log.open("w") as errors:
            command = [*machine.enter, CALLBOARD, "-o", "jsonl", "serve", "--insecure", *flags]
            return Node(machine, self._spawn(command, errors.fileno()), log)

    def _spawn(self, command: list[str], errors: int | None = None) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
        )
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process
