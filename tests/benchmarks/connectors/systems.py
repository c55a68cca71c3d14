"""The systems that read from Kafka. Each has a host that counts the events that it has applied."""

import contextlib
import json
import os
import platform
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from deployment import CONNECT
from kafka_broker import Kafka
from processes import TARGET, Node, eventually, request
from services import Service, free_port, is_listening

RESTATE_VERSION = "1.8.1"
RESTATE_SDK_VERSION = "1.17.2"
LOOPBACK = "127.0.0.1"


class System(contextlib.ExitStack):
    def __init__(self, kafka: Kafka) -> None:
        super().__init__()
        self.kafka = kafka
        self.broker = kafka.service.addresses["OPEN"]
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(dir=kafka.folder)))

    def start(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def service(self, name: str, command: list[Any], **options: Any) -> Service:
        service = Service(self.folder / f"{name}.log", command, **options)

        @self.push
        def stop(failure: object, *_: object) -> None:
            service.kill()
            if failure:
                print(f"--- {name}\n{service.log()[-2000:]}", file=sys.stderr)

        return service.start()


def responds(port: int, path: str) -> bool:
    return is_listening(port) and request(f"http://{LOOPBACK}:{port}{path}")[0] == 200


class Callboard(System):
    def start(self) -> None:
        self.bench = os.environ["CALLBOARD_BENCH"]
        self.node = Node(self.folder / "data")
        self.callback(self.node.kill)
        self.env = {"CALLBOARD_SERVER": self.node.address}
        host = self.service("host", [self.bench, "host"], env=self.env)
        eventually(lambda: "registered" in host.log())
        admin = free_port()
        command = [CONNECT, "--allow-host", self.broker, "--admin-listen", f"{LOOPBACK}:{admin}"]
        command += ["--listen", f"{LOOPBACK}:{free_port()}"]
        self.connector = self.service(
            "connect", command, ready=lambda: responds(admin, "/readyz"), env=self.env
        )

    def tally(self) -> dict[str, int]:
        return self.node.call("BenchVolatile/tally/Tally")

    @contextlib.contextmanager
    def reading(self, topic: str) -> Iterator[None]:
        section = {"brokers": self.broker, "topic": topic}
        source = {"kafka": section, "type": "BenchDurable", "action": "Count"}
        file = self.folder / "connectors.yaml"
        file.write_text(json.dumps({"sources": {topic: source}}))
        self.node.run("connectors", "apply", file, "--no-wait")
        yield
        self.node.run("connectors", "pause", topic)

    @contextlib.contextmanager
    def telling(self, count: int) -> Iterator[None]:
        """Runs turns that each send a one-way call to another durable actor."""
        load = f"load --mode stream --type BenchDurable --action Tell --calls {count} --warmup 0"
        command = [self.bench, *load.split(), "--seconds=3600", "--ready-seconds=0"]
        generator = self.service("load", command, env=self.env)
        yield
        assert generator.process.wait() == 0, generator.log()


def install_restate() -> tuple[Path, Path]:
    """Returns the folder of the packages, and the server."""
    folder = (TARGET / f"tools/restate-{RESTATE_VERSION}").resolve()
    # The platform's own package has the server without the installation analytics of its wrapper.
    architecture = "arm64" if platform.machine() == "aarch64" else "x64"
    package = f"@restatedev/restate-server-linux-{architecture}"
    server = folder / "node_modules" / package / "bin/restate-server"
    if not server.exists():
        folder.mkdir(parents=True, exist_ok=True)
        command = ["npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit"]
        command += [
            f"{package}@{RESTATE_VERSION}",
            f"@restatedev/restate-sdk@{RESTATE_SDK_VERSION}",
        ]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return folder, server


class Restate(System):
    def start(self) -> None:
        packages, server = install_restate()
        self.admin, self.tally_port, handlers = free_port(), free_port(), free_port()
        script = Path(__file__).with_name("counter.mjs")
        self.host = self.service(
            "host",
            ["node", script, packages, handlers, self.tally_port],
            ready=lambda: is_listening(self.tally_port),
            env={"RESTATE_LOGGING": "WARN", "NODE_ENV": "production"},
        )
        listen = f'listen-mode = "tcp"\nbind-ip = "{LOOPBACK}"\nadvertised-host = "{LOOPBACK}"'
        config = self.folder / "restate.toml"
        config.write_text(f"""
            disable-telemetry = true
            log-filter = "warn"
            {listen}
            bind-port = {free_port()}
            [admin]
            {listen}
            bind-port = {self.admin}
            [ingress]
            {listen}
            bind-port = {free_port()}
            [[ingress.kafka-clusters]]
            name = "bench"
            brokers = ["PLAINTEXT://{self.broker}"]
        """)
        command = [server, "--config-file", config, "--base-dir", self.folder / "data"]
        self.server = self.service("server", command, ready=lambda: responds(self.admin, "/health"))
        self.post("deployments", {"uri": f"http://{LOOPBACK}:{handlers}"})

    def post(self, path: str, body: object) -> None:
        url, headers = (
            f"http://{LOOPBACK}:{self.admin}/{path}",
            {"Content-Type": "application/json"},
        )
        status, reply = request(url, json.dumps(body).encode(), headers)
        assert status < 300, reply

    def tally(self) -> dict[str, int]:
        return json.loads(request(f"http://{LOOPBACK}:{self.tally_port}")[1])

    @contextlib.contextmanager
    def reading(self, topic: str) -> Iterator[None]:
        route = {"source": f"kafka://bench/{topic}", "sink": "service://Counter/count"}
        options = {"auto.offset.reset": "earliest", "enable.metrics.push": "false"}
        self.post("subscriptions", route | {"options": options})
        yield
