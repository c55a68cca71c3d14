"""The measured systems. Each starts with an empty store, and serves a durable counter."""

import base64
import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import restate_server
from processes import eventually, request
from sdk_packages import installed
from services import free_port
from testbed import LOOPBACK, Testbed, metric, post, responds
from tools import output

BENCH = os.environ["CALLBOARD_BENCH"]
HOSTS = Path(__file__).with_name("hosts")
# Enough keys to reach each of Restate's partitions.
READINESS_KEYS = 200


@dataclass(frozen=True)
class Host:
    language: str
    script: str = ""
    workers: str = ""


TYPESCRIPT = Host("typescript", "counter.mjs")
TELLS = Host("typescript", "tells.mjs")
PYTHON = Host("python", "counter.py")
PYTHON_WORKERS = Host("python", "counter.py", workers="auto")
RUST = Host("rust")


@dataclass(frozen=True)
class Build:
    """A node binary, and the checkout whose SDKs its hosts use."""

    binary: str
    checkout: Path

    def __str__(self) -> str:
        return f"{self.binary}:{self.checkout}"


class System(Testbed):
    port: int
    # The load generator's options that select the counter's action.
    target: list[str]
    warmup_factor = 1
    # The successful calls so far. Each has added 1 to a counter.
    acknowledged = 0

    def stored_total(self) -> int:
        raise NotImplementedError

    def check_counters(self) -> None:
        total = self.stored_total()
        assert total == self.acknowledged, (
            f"the counters add up to {total:,}, but {self.acknowledged:,} calls succeeded"
        )


class Callboard(System):
    target = ["--type=Counter", "--action=add"]

    def __init__(self, build: Build, host: Host) -> None:
        super().__init__()
        self.build = build
        self.host = host
        self.data = self.folder / "data"
        self.port = free_port()
        self.admin_port = free_port()
        self.address = f"{LOOPBACK}:{self.port}"

    def start(self) -> None:
        ports = ["--port", self.port, "--admin-port", self.admin_port]
        command = [self.build.binary, "dev", "--data", self.data, *ports]
        self.service("node", command, ready=lambda: responds(self.admin_port, "/readyz"))
        env = {"CALLBOARD_SERVER": self.address}
        if self.host.workers:
            env["CALLBOARD_HOST_WORKERS"] = self.host.workers
        if self.host == RUST:
            self.target = ["--type=BenchDurable", "--action=Add"]
            # This is the default idle timeout, which the hosts with an SDK have.
            host = self.service("host", [BENCH, "host", "--idle-timeout-ms=60000"], env=env)
            eventually(lambda: "registered" in host.log())
            return
        packages = installed(self.build.checkout, self.host.language)
        script = HOSTS / self.host.script
        if self.host.language == "python":
            self.service("host", [packages / "bin/python", script], ready=self.is_served, env=env)
        else:
            self.host_port = self.start_script(script, packages, **env)

    def is_served(self) -> bool:
        url = f"http://{self.address}/v1/default/Counter/ready/add"
        return request(url, b'{"amount":0}')[0] == 200

    def call(self, path: str, argument: object = None) -> Any:
        return post(self.port, f"/v1/default/{path}", argument)

    def completed_calls(self) -> float:
        return metric(f"{LOOPBACK}:{self.admin_port}", "callboard_calls_total")

    def stored_total(self) -> int:
        export = self.folder / "export.jsonl"
        output(self.build.binary, "--server", self.address, "export", export)
        with export.open() as lines:
            actors = map(json.loads, lines)
            if self.host == RUST:
                states = (base64.b64decode(it["stateBase64"]) for it in actors)
                return sum(int.from_bytes(state[:8], "little") for state in states)
            return sum(it["state"]["total"] for it in actors)


class Restate(System):
    target = ["--path=/Counter/{key}/add"]
    # Its host receives fewer calls per second, so Node.js takes longer to optimize the code.
    warmup_factor = 4

    def __init__(self, settings: str) -> None:
        super().__init__()
        self.settings = settings

    def start(self) -> None:
        ports = restate_server.start(self, HOSTS / "restate.mjs", self.settings)
        self.port, self.admin_port = ports
        for key in range(READINESS_KEYS):
            post(self.port, f"/Counter/ready-{key}/add", {"amount": 0})

    def stored_total(self) -> int:
        rows = post(self.admin_port, "/query", {"query": "SELECT value_utf8 FROM state"})["rows"]
        return sum(json.loads(it["value_utf8"])["total"] for it in rows)


RESTATE_SETTINGS = {
    "restate": "",
    "restate-tuned": f"""
        default-num-partitions = {restate_server.TUNED_PARTITIONS}
        default-journal-retention = "0s"
    """,
}
