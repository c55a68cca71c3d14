"""Three nodes on loopback with authentication, default timers and a shared database."""

import json
import os
import random
import secrets
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

TIMEOUT_SECONDS = 120

# Tests reserve a TCP port by holding the UDP port of the same number, as tests/src/ports.rs does.
RESERVED: list[socket.socket] = []


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting until {what}")
        time.sleep(0.2)


def free_address() -> str:
    for port in random.sample(range(20_000, 32_000), 1_000):
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            reservation.close()
            continue
        RESERVED.append(reservation)
        return f"127.0.0.1:{port}"
    raise OSError("no free port")


class Node:
    def __init__(self, folder: Path, peer: str, peers: list[str], env: dict[str, str]) -> None:
        self.gateway = free_address()
        self._log = folder.with_suffix(".log")
        self._env = env
        self._command = ["callboard", "serve", "--data", str(folder), "--listen", self.gateway]
        self._command += ["--admin", free_address(), "--peer-listen", peer]
        self._command += ["--peers", ",".join(peers), "--bootstrap-expect", "3"]
        self.start()

    def start(self) -> None:
        with self._log.open("a") as log:
            self.process = subprocess.Popen(self._command, env=self._env, stdout=log, stderr=log)

    def stop(self) -> None:
        self.process.terminate()
        if code := self.process.wait(TIMEOUT_SECONDS):
            raise RuntimeError(f"a node exited with code {code} after SIGTERM; see {self._log}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Cluster:
    def __init__(self, folder: Path, store_url: str) -> None:
        self.env = {k: v for k, v in os.environ.items() if not k.startswith("CALLBOARD")}
        self.env["XDG_CONFIG_HOME"] = str(folder)
        self._admin_key = secrets.token_hex(32)
        settings = {
            "CALLBOARD__STORE__URL": store_url,
            "CALLBOARD__CLUSTER__SECRET": secrets.token_hex(32),
            "CALLBOARD__ACCESS__REQUIRED": "true",
            "CALLBOARD__ACCESS__ADMIN_KEY": self._admin_key,
        }
        peers = [free_address() for _ in range(3)]
        self.nodes = [
            Node(folder / f"node{number}", peer, peers, self.env | settings)
            for number, peer in enumerate(peers, 1)
        ]

    def ask(self, node: Node, *arguments: str) -> dict[str, Any]:
        """Returns the JSON output of a command, or an empty dict if it fails."""
        command = ["callboard", *arguments, "-o", "json", "--server", node.gateway]
        env = self.env | {"CALLBOARD_TOKEN": self._admin_key}
        result = subprocess.run(command, env=env, capture_output=True, check=False)
        return json.loads(result.stdout) if result.returncode == 0 else {}

    def create_key(self, role: str) -> str:
        return str(self.ask(self.nodes[0], "keys", "create", role, "--role", role)["secret"])

    def wait_until_tolerant(self, node: Node) -> None:
        """Waits until the cluster tolerates the loss of a node, as the manual advises."""
        wait_until("the node is healthy", lambda: self.ask(node, "health"))
        wait_until(
            "the cluster tolerates a loss",
            lambda: self.ask(node, "cluster", "status").get("lossesTolerated"),
        )
