"""The systems that read from Kafka. Each has a host that counts the events that it has applied."""

import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path

import restate_server
from deployment import CONNECT
from kafka_broker import Kafka
from processes import Node, eventually, request
from services import free_port
from testbed import LOOPBACK, Testbed, post, responds


class System(Testbed):
    def __init__(self, kafka: Kafka) -> None:
        super().__init__(kafka.folder)
        self.kafka = kafka
        self.broker = kafka.service.addresses["OPEN"]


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


class Restate(System):
    def start(self) -> None:
        self.tally_port = free_port()
        clusters = f'[{{ name = "bench", brokers = ["PLAINTEXT://{self.broker}"] }}]'
        self.ports = restate_server.start(
            self,
            Path(__file__).with_name("counter.mjs"),
            ingress_settings=f"kafka-clusters = {clusters}",
            TALLY_PORT=str(self.tally_port),
        )

    def tally(self) -> dict[str, int]:
        return json.loads(request(f"http://{LOOPBACK}:{self.tally_port}")[1])

    @contextlib.contextmanager
    def reading(self, topic: str) -> Iterator[None]:
        route = {"source": f"kafka://bench/{topic}", "sink": "service://Counter/count"}
        options = {"auto.offset.reset": "earliest", "enable.metrics.push": "false"}
        post(self.ports.admin, "/subscriptions", route | {"options": options})
        yield
