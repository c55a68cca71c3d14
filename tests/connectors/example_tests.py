"""Runs the steps of examples/kafka-orders/README.md, with processes instead of containers."""

import contextlib
import os
import subprocess
import sys
import urllib.parse

import pytest

from kafka_broker import Kafka
from processes import ROOT, TIMEOUT, eventually
from rabbitmq_broker import VHOST, RabbitMq

EXAMPLE = ROOT / "examples/kafka-orders"


@pytest.fixture
def kafka(tmp_path_factory):
    with contextlib.closing(Kafka(tmp_path_factory.mktemp("kafka"))) as broker:
        yield broker.start()


@pytest.fixture
def rabbitmq(tmp_path_factory):
    with contextlib.closing(RabbitMq(tmp_path_factory.mktemp("rabbitmq"))) as broker:
        yield broker.start()


def steps():
    """Yields the arguments of each `docker compose` command, and the output in its comment."""
    for line in (EXAMPLE / "README.md").read_text().splitlines():
        if line.startswith("docker compose "):
            command, _, output = line.partition("#")
            yield command.split()[2:], output.strip()


def test_orders_from_kafka_become_shipments_in_rabbitmq(kafka, rabbitmq, app):
    brokers, server = kafka.service.addresses["OPEN"], rabbitmq.hosts[0]
    password, vhost = rabbitmq.secrets["password"], urllib.parse.quote(VHOST, safe="")
    shop = {"KAFKA_BROKERS": brokers, "RABBITMQ_URL": f"amqp://app:{password}@{server}/{vhost}"}
    text = (EXAMPLE / "connectors.yaml").read_text().replace("vhost: shop", f"vhost: {VHOST}")
    file = app.folder / "example.yaml"
    file.write_text(text.replace("kafka:9092", brokers).replace("rabbitmq:5672", server))

    for command, expected in steps():
        match command:
            case ["up", *_]:
                app.service([sys.executable, EXAMPLE / "main.py"], env=app.host.env).start()
                secret = {"CALLBOARD_SECRET_RABBITMQ_PASSWORD": password}
                app.add_connector(None, f"--allow-host={brokers},{server}", env=secret)
            case ["run", "--rm", "shop", *arguments]:
                program = [sys.executable, EXAMPLE / "shop.py", *arguments]
                output = subprocess.check_output(program, env=os.environ | shop, timeout=TIMEOUT)
                assert output.decode().strip() == expected
            case ["exec", "node", "callboard", *arguments]:
                app.run(*(file if it == "/connectors.yaml" else it for it in arguments))
            case ["kill" | "start" as verb, "connect"]:
                # A kill before the confirmation would publish the first shipment again.
                eventually(lambda: app.status("shipments")["counts"]["accepted"])
                getattr(app.connectors[0], verb)()
            case _:
                pytest.fail(f"the test has no equivalent of {command}")
    assert app.http("default/Customer/ada") == (200, {"orders": 2, "spent_cents": 12_500})
    assert app.dead_letters() == []


def test_the_compose_file_is_valid():
    subprocess.run([ROOT / "tests/scripts/tools.sh", "debian", "docker-compose"], check=True)
    command = ["docker-compose", "--file", EXAMPLE / "compose.yaml", "config", "--quiet"]
    subprocess.run(command, check=True)
