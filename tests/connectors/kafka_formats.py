"""Tests of Avro with a real registry, and of the Debezium example. kafka_tests.py runs them."""

import base64
import contextlib
import datetime
import fcntl
import http.server
import io
import json
import ssl
import subprocess
import sys
import tarfile
import threading
from decimal import Decimal

import fastavro

from contract import INBOX
from kafka_broker import PASSWORD
from processes import ROOT, TARGET, eventually, request
from services import Message, free_port, is_listening

VERSION = "2.3.1.Final"
EXAMPLE = ROOT / "examples/debezium"
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}


def record(name, **fields):
    fields = [{"name": key, "type": it} for key, it in fields.items()]
    return {"type": "record", "name": name, "namespace": "shop", "fields": fields}


def install():
    """Downloads Apicurio Registry once, and returns its program."""
    folder = TARGET / f"tools/apicurio-{VERSION}"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "app").exists():
            artifact = f"-Dartifact=io.apicurio:apicurio-registry-app:{VERSION}:tar.gz:all"
            command = ["mvn", "-B", "-q", "dependency:copy", artifact, "-DoutputDirectory=."]
            subprocess.run(command, cwd=folder, check=True)
            with tarfile.open(next(folder.glob("*.tar.gz"))) as archive:
                archive.extractall(folder / "part")
            (folder / "part").rename(folder / "app")
    return next(folder.glob("app/*-runner.jar"))


class Registry:
    def __init__(self, app):
        port = free_port()
        self.host = f"127.0.0.1:{port}"
        self.url = f"http://{self.host}/apis/ccompat/v6"
        command = ["java", "-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
        command += ["-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={port}"]
        self.service = app.service(
            [*command, "-jar", install()],
            ready=lambda: is_listening(port) and request(f"{self.url}/subjects")[0] == 200,
        ).start()

    def register(self, subject, schema, references=()):
        """Returns the prefix of the data that has this schema."""
        references = [{"name": f"shop.{it}", "subject": it, "version": 1} for it in references]
        body = json.dumps({"schema": json.dumps(schema), "references": references}).encode()
        headers = {"content-type": "application/vnd.schemaregistry.v1+json"}
        status, reply = request(f"{self.url}/subjects/{subject}/versions", body, headers)
        assert status == 200, reply
        return b"\0" + json.loads(reply)["id"].to_bytes(4)


@contextlib.contextmanager
def protected(registry, folder):
    """Puts a reverse proxy with TLS and a password before the registry, and yields its address."""
    login = "Basic " + base64.b64encode(f"connect:{PASSWORD}".encode()).decode()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            is_allowed = self.headers["authorization"] == login
            status, body = request(registry.url + self.path) if is_allowed else (401, b"")
            self.send_response_only(status)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(folder / "server.pem", folder / "server.key")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def encode(schema, value):
    data = io.BytesIO()
    fastavro.schemaless_writer(data, schema, value)
    return data.getvalue()


class Formats:
    def test_avro_keys_and_values_are_decoded_with_a_registry(self, app, broker, name):
        registry = Registry(app)
        broker.create(name, 1)
        app.add_connector(broker, "--allow-host", registry.host)
        key, price = record("Key", id="long"), record("Price", amount=MONEY)
        fields = {
            "at": {"type": "long", "logicalType": "timestamp-micros"},
            "day": {"type": "int", "logicalType": "date"},
            "note": ["null", "string"],
            "raw": "bytes",
        }
        registry.register("Price", price)
        prefix = registry.register(
            "value", record("Order", price="shop.Price", **fields), ["Price"]
        )
        order = {
            "price": {"amount": Decimal("-12345678901234567890.10")},
            "at": datetime.datetime(2026, 1, 31, 8, 0, 0, 123456, datetime.UTC),
            "day": datetime.date(9999, 12, 31),
            "note": "é",
            "raw": b"\xff",
        }
        message = Message(
            registry.register("key", key) + encode(key, {"id": 2**63 - 1}),
            prefix + encode(record("Order", price=price, **fields), order),
        )
        route = {"schema_registry": {"url": registry.url}, "key": {"key_field": "id"}}
        app.apply(sources={"in": broker.source(name) | INBOX | route})

        registry.service.freeze()
        broker.publish(name, [message, Message(message.key, b"\0\0\0\x10\0")])
        assert "schema registry" in app.wait_for("in", state="failing")["cause"]
        assert app.dead_letters() == []
        registry.service.thaw()
        assert app.wait_for_items("Inbox", str(2**63 - 1))[0]["payload"] == {
            "price": {"amount": "-12345678901234567890.10"},
            "at": "2026-01-31T08:00:00.123456Z",
            "day": "9999-12-31",
            "note": "é",
            "raw": "/w==",
        }
        assert "no schema with the id 4096" in app.wait_for_dead_letters(1)[0]["message"]

    def test_a_registry_with_tls_and_a_password(self, app, broker, name):
        registry = Registry(app)
        broker.create(name, 1)
        schema = record("Order", n="long")
        payload = registry.register("value", schema) + encode(schema, {"n": 7})
        broker.publish(name, [Message("k0", payload)])
        with protected(registry, broker.folder) as host:
            app.add_connector(broker, "--allow-host", host)

            def apply(username, ca):
                section = {"url": f"https://{host}", "tls": {"ca": {"secret": ca}}}
                section |= {"username": username, "password": {"secret": "password"}}
                source = broker.source(name) | INBOX | {"schema_registry": section}
                return app.try_apply(sources={"in": source})

            assert "check the credentials" in apply("guest", "ca.pem").stderr
            assert "certificate" in apply("connect", "other-ca.pem").stderr
            assert apply("connect", "ca.pem").returncode == 0
            assert app.wait_for_items("Inbox", "k0")[0]["payload"] == {"n": 7}

    def test_the_debezium_example_follows_a_row_until_its_deletion(self, app, broker):
        topic = "shop.public.customers"
        broker.create(topic, 1)
        brokers = broker.service.addresses["OPEN"]
        file = app.folder / "example.yaml"
        file.write_text((EXAMPLE / "connectors.yaml").read_text().replace("kafka:9092", brokers))
        app.service([sys.executable, EXAMPLE / "main.py"], env=app.host.env).start()
        app.add_connector(broker)
        app.run("connectors", "apply", file)

        def plain(value):
            return json.dumps(value).encode()

        def enveloped(value):
            return plain({"schema": {"type": "struct", "fields": []}, "payload": value})

        for number, write in enumerate([plain, enveloped]):
            key, path = write({"id": number}), f"default/Customer/{number}"
            ada, eve = ({"id": number, "name": it} for it in ("Ada", "Eve"))
            for change, expected in [
                (write({"op": "c", "before": None, "after": ada}), (ada, 1, False)),
                (write({"op": "u", "before": ada, "after": eve}), (eve, 2, False)),
                (write({"op": "d", "before": eve, "after": None}), (None, 3, False)),
                (None, (None, 3, True)),
            ]:
                broker.publish(topic, [Message(key, change)])
                state = dict(zip(["row", "changes", "forgotten"], expected, strict=True))
                eventually(lambda path=path, state=state: app.http(path) == (200, state))
        assert app.dead_letters() == []
