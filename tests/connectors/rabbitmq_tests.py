"""RabbitMQ sources and sinks against a real server. Queues are quorum queues by default."""

import base64
import contextlib
import hashlib
import json
import struct
from datetime import UTC, datetime
from decimal import Decimal

import pika.data
import pytest

import contract
from contract import INBOX, LEDGER, numbered
from http_certificates import MUTUAL_TLS
from processes import eventually
from rabbitmq_broker import VHOST, RabbitMq
from services import Message, free_port

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with contextlib.closing(RabbitMq(tmp_path_factory.mktemp("rabbitmq"))) as broker:
        yield broker.start()


def wait_for_error(app, name, text):
    eventually(lambda: text in json.dumps(app.status(name)))


def next_payloads(broker, queue):
    return [json.loads(it.payload) for it in eventually(lambda: broker.consume(queue))]


class TestRabbitMq(contract.Contract):
    def test_the_messages_of_a_frozen_process_are_not_overtaken(self, app, broker, topic):
        queues = {"quorum": topic, "classic": f"{topic}classic"}
        broker.create(queues["classic"], "classic")
        app.apply(
            sources={
                kind: broker.source(queue, prefetch=5) | LEDGER | {"key": {"constant": kind}}
                for kind, queue in queues.items()
            }
        )
        eventually(lambda: all(broker.state(it).consumer_count for it in queues.values()))
        app.connectors[0].freeze()
        for queue in queues.values():
            broker.publish(queue, numbered(range(20)))
        app.add_connector(broker)
        for kind in queues:
            assert app.wait_for_items("Ledger", kind, 20) == list(range(20))
        app.connectors[0].thaw()
        for kind, queue in queues.items():
            broker.publish(queue, numbered([20]))
            assert app.wait_for_items("Ledger", kind, 21) == list(range(21))

    def test_the_lock_of_an_idle_holder_is_respected(self, app, broker, topic):
        """A source that has no capacity holds its lock, and takes no message."""
        digest = base64.urlsafe_b64encode(hashlib.sha256(topic.encode()).digest())
        broker.publish(topic, numbered(range(20)))
        with broker.channel() as channel:
            channel.queue_declare(f"callboard.lock.{digest.decode().rstrip('=')}", exclusive=True)
            app.try_apply(sources={"in": broker.source(topic) | LEDGER})
            wait_for_error(app, "in", "has another consumer")
            assert broker.state(topic).message_count == 20
        assert app.wait_for_items("Ledger", "k0", 20) == list(range(20))

    def test_pauses_and_a_missing_host_use_up_no_delivery(self, app, broker, name):
        """The queue drops a message that is handed back even once."""
        broker.create(name, delivery_limit=0)
        broker.publish(name, numbered(range(1500), 10))
        app.add_connector(broker)
        app.apply(sources={"in": broker.source(name, prefetch=3) | LEDGER})
        app.host.kill()
        broker.publish(name, numbered([10], 11))
        app.wait_for("in", state="waiting")
        app.host.start()
        for _ in range(3):
            app.run("connectors", "pause", "in")
            app.run("connectors", "resume", "in")
        app.apply(sources={"in": broker.source(name) | LEDGER})
        for key in range(10):
            assert app.wait_for_items("Ledger", f"k{key}", 150) == list(range(key, 1500, 10))

    def test_headers_of_every_type_arrive(self, app, broker, topic, monkeypatch):
        def encode_table(pieces, table):
            """Encodes each tuple as a type that pika cannot send."""
            fields = []
            for name, value in (table or {}).items():
                pika.data.encode_short_string(fields, name)
                if isinstance(value, tuple):
                    fields.append(struct.pack(f">c{value[0]}", *value[1:]))
                else:
                    pika.data.encode_value(fields, value)
            pieces.append(struct.pack(">I", sum(map(len, fields))) + b"".join(fields))
            return len(pieces[-1])

        monkeypatch.setattr(pika.data, "encode_table", encode_table)
        values = {
            "true": True,
            "null": None,
            "-1": ("b", b"b", -1),
            "255": ("B", b"B", 255),
            "-2": ("h", b"s", -2),
            "65535": ("H", b"u", 65535),
            "-3": -3,
            "4294967295": ("I", b"i", 2**32 - 1),
            str(2**62 + 1): 2**62 + 1,
            "1.5": ("f", b"f", 1.5),
            "0.1": ("d", b"d", 0.1),
            "-0.05": Decimal("-0.05"),
            "60": datetime.fromtimestamp(60, UTC),
            "bytes": b"bytes",
            '{"a":[1,"é",[]]}': {"a": [1, "é", []]},
        }
        odd = {
            "binary": ("IB", b"S", 1, 255),
            "deep": json.loads("[" * 20 + "]" * 20),
            "amqp-user-id": "admin",
        }
        headers = odd | {f"h{n}": value for n, value in enumerate(values.values())}
        messages = [Message("k0", b"%d" % n, "", headers) for n in range(2)]
        broker.publish(topic, messages, type="paid", priority=1, timestamp=2**63)
        app.apply(sources={"in": broker.source(topic) | INBOX})
        metadata = app.wait_for_items("Inbox", "k0", 2)[1]["metadata"]
        assert [metadata[f"h{n}"] for n in range(len(values))] == list(values)
        assert metadata["binary-bin"] == "/w=="
        assert (metadata["amqp-type"], metadata.get("amqp-user-id")) == ("paid", None)

    def test_an_unreadable_message_uses_up_only_its_own_deliveries(self, app, broker, name):
        dead = f"{name}dead"
        broker.create(dead)
        broker.create(name, delivery_limit=2, dead_letter_exchange="", dead_letter_routing_key=dead)
        messages = numbered(range(30))
        messages.insert(3, Message("k0", b"-1", b"\xff"))
        broker.publish(name, messages)
        app.add_connector(broker)
        app.try_apply(sources={"in": broker.source(name, prefetch=10) | LEDGER})
        wait_for_error(app, "in", "unreadable message")
        assert app.wait_for_items("Ledger", "k0", 30) == list(range(30))
        assert next_payloads(broker, dead) == [-1]

    def test_a_deleted_queue_is_reported_and_read_again(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        for number in range(2):
            eventually(lambda: broker.state(topic).consumer_count)
            with broker.channel() as channel:
                channel.queue_delete(topic)
            # The first time, only the cancellation shows that this is another queue.
            if number:
                wait_for_error(app, "in", "no queue")
            broker.create(topic, "classic")
            broker.publish(topic, numbered([number]))
            app.wait_for_items("Ledger", "k0", number + 1)

    def test_unusable_queues_and_settings_are_reported(self, app, broker, topic):
        broker.create("log", "stream")
        app.try_apply(sources={"log": broker.source("log") | LEDGER})
        wait_for_error(app, "log", "is a stream")
        assert (
            "no exchange"
            in app.try_apply(sinks={"out": broker.sink("", exchange="missing")}).stderr
        )
        with broker.channel() as channel:
            channel.basic_consume(topic, print)
            for text, section in {
                "vhost missing not found": broker.source(topic, vhost="missing"),
                "255": broker.source("q" * 256),
                "`tls`": broker.source(topic, servers=broker.hosts[1]),
                "certificate": broker.source(topic, servers=broker.hosts[1], tls=True),
                "another consumer": broker.source(topic),
            }.items():
                assert text in app.try_apply(sources={"in": section | LEDGER}).stderr
            app.apply(sources={"in": broker.source(topic, exclusive=False) | LEDGER})
            eventually(lambda: broker.state(topic).consumer_count == 2)

    def test_an_event_waits_for_a_route_and_for_capacity(self, app, broker, name):
        broker.create(name, "classic", max_length=1, overflow="reject-publish")
        app.add_connector(broker)
        app.apply(sinks={"out": broker.sink("{type}.{key}", exchange="amq.topic")})
        app.emit("out", 1, key="a.b")
        wait_for_error(app, "out", "unroutable")
        with broker.channel() as channel:
            channel.queue_bind(name, "amq.topic", "Inbox.*")
        app.emit("out", 2, key="a.b")
        wait_for_error(app, "out", "is full")
        assert next_payloads(broker, name) + next_payloads(broker, name) == [1, 2]

    def test_a_blocked_connection_is_reported(self, app, broker, topic):
        app.apply(sinks={"out": broker.sink(topic)})
        broker.control("set_vm_memory_high_watermark", "0")
        try:
            app.emit("out", 1)
            wait_for_error(app, "out", "low on memory")
        finally:
            broker.control("set_vm_memory_high_watermark", "0.6")
        app.emit("out", 2)
        eventually(lambda: 2 in next_payloads(broker, topic))

    def test_a_sink_rejects_what_the_broker_cannot_carry(self, app, broker, topic):
        limit = "application:set_env(rabbit, max_message_size, {0}), "
        limit += "persistent_term:put(max_message_size, {0})."
        broker.control("eval", limit.format(400_000))
        try:
            app.apply(sinks={"out": broker.sink("{key}")})
            app.emit("out", 1, key="k" * 256)
            for size in (500_000, 300_000):
                app.emit("out", "x" * size, key=topic)
            assert next_payloads(broker, topic) == ["x" * 300_000]
            assert [it["reason"] for it in app.wait_for_dead_letters(2)] == ["EVENT_REJECTED"] * 2
        finally:
            broker.control("eval", limit.format(16 << 20))

    def test_tls_with_a_certificate_or_a_limited_user(self, app, broker, name):
        broker.create(name)
        broker.control("add_user", name, broker.secrets["password"])
        broker.control(
            "set_permissions",
            "-p",
            VHOST,
            name,
            r"^callboard\.lock\.",
            r"^amq\.direct$",
            f"^{name}$",
        )
        with broker.channel() as channel:
            channel.queue_bind(name, "amq.direct", name)
        stopped = f"127.0.0.1:{free_port()}"
        app.add_connector(broker, f"--allow-host={stopped}")
        limited = {
            "servers": [stopped, broker.hosts[1]],
            "tls": {"ca": {"secret": "ca"}},
            "username": name,
        }
        external = {
            "servers": f"amqps://{broker.hosts[1]}/shop%2Feu",
            "tls": MUTUAL_TLS,
            "routing_key": name,
        }
        sinks = {
            "external": {"rabbitmq": external},
            "plain": broker.sink(name, exchange="amq.direct", **limited),
        }
        app.apply(sources={"in": broker.source(name, **limited) | INBOX}, sinks=sinks)
        for sink in sinks:
            app.emit(sink, 7, key=sink)
            assert app.wait_for_items("Inbox", sink)[0]["payload"] == 7


@pytest.mark.parametrize("store", ["khepri", "mnesia"])
def test_a_source_survives_the_crash_of_its_node(app, tmp_path_factory, name, store):
    """The crashed node's consumer is still counted. With Khepri, its lock stays too."""
    with contextlib.ExitStack() as stack:
        nodes = []
        for _ in range(3):
            node = RabbitMq(tmp_path_factory.mktemp("rabbitmq"), *nodes[:1])
            if store == "mnesia":
                node.env["RABBITMQ_FEATURE_FLAGS"] = "-khepri_db"
            nodes.append(stack.enter_context(contextlib.closing(node)).start())
        nodes[1].create(name)
        servers = [it.hosts[0] for it in nodes]
        app.add_connector(nodes[0], f"--allow-host={','.join(servers)}")
        app.apply(sources={"in": nodes[0].source(name, servers=servers) | LEDGER})
        nodes[1].publish(name, numbered(range(300)))
        app.wait_for_items("Ledger", "k0")
        nodes[0].service.kill()
        nodes[1].publish(name, numbered(range(300, 400)))
        assert app.wait_for_items("Ledger", "k0", 400) == list(range(400))
        app.wait_for("in", state="running", lag=0)
