"""Back-pressure, deduplication and take-over, which are the same for every broker."""

import contextlib
import json
import secrets
import subprocess

import pytest

from contract import INBOX, LEDGER, faults_in, numbered, restart, wait_while_progressing
from deployment import Deployment
from nats_broker import JetStream
from processes import ROOT, eventually, request
from services import Message, free_port

NO_FAULTS = {"lost": 0, "duplicated": 0, "reordered": 0}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with contextlib.closing(JetStream(tmp_path_factory.mktemp("nats"))) as server:
        yield server


def ledgers(app, keys):
    return [app.items("Ledger", f"k{key}") for key in range(keys)]


def assert_each_once(app, keys, count):
    wait_while_progressing(lambda: sum(map(len, ledgers(app, keys))), count)
    app.wait_for("in", state="running", pending=0)
    assert faults_in(ledgers(app, keys), count) == NO_FAULTS


def post_batch(connector, numbers):
    common = {"specversion": "1.0", "source": "/s", "type": "t"}
    events = [common | {"id": str(n), "subject": f"k{n % 50}", "data": {"n": n}} for n in numbers]
    headers = {"content-type": "application/cloudevents-batch+json"}
    url = f"{connector.url}/webhooks/in"
    for start in range(0, len(events), 1000):
        body = json.dumps(events[start : start + 1000]).encode()
        eventually(lambda body=body: request(url, body, headers)[0] == 202)


def test_a_failing_actor_holds_up_other_keys_only_at_the_limit(app, broker, topic):
    failing = [Message("stuck", b'{"fail": true}')] * 3000
    broker.publish(topic, failing + numbered(range(500), 10))
    app.apply(sources={"in": broker.source(topic) | LEDGER | {"max_pending": 4000}})
    eventually(lambda: faults_in(ledgers(app, 10), 500) == NO_FAULTS)

    eventually(lambda: "failed for Ledger/stuck" in app.run("connectors", "list"))

    broker.publish(topic, failing)
    assert "Ledger/stuck" in app.wait_for("in", state="waiting", pending=4000)["cause"]
    eventually(lambda: app.status("in")["partitions"]["0"]["stalled_seconds"] > 0)
    eventually(lambda: app.status("in")["lag"] > 1900)


def test_ids_are_shared_by_processes_and_survive_restarts(app):
    first, second = app.add_connector(), app.add_connector()
    app.apply(sources={"in": {"webhook": {"unauthenticated": True}} | LEDGER})
    post_batch(first, range(3300))
    post_batch(second, range(3400))
    app.shift_clock(8 * 24 * 3600)
    for service in (app.node, first):
        restart(service)
    post_batch(first, range(3500))
    assert_each_once(app, 50, 3500)


def test_an_id_is_forgotten_at_either_limit(app):
    connector, source = app.add_connector(), {"webhook": {"unauthenticated": True}} | LEDGER
    app.apply(sources={"in": source | {"deduplication": {"max_ids": 1000}}})
    post_batch(connector, range(3100))
    post_batch(connector, [2100, 0])
    assert app.wait_for_items("Ledger", "k0", 63) == [*range(0, 3100, 50), 0]
    segments = ("actors", "list", "callboard.connect.Segment", "-o", "name")
    eventually(lambda: "in/0" not in app.run(*segments))

    app.apply(sources={"in": source | {"deduplication": {"window": "1s"}}})
    eventually(lambda: post_batch(connector, [3099]) or app.items("Ledger", "k49").count(3099) > 1)


def test_a_source_filters_and_publishes_to_a_channel(app, broker, topic):
    app.run("invoke", "Inbox/reader", "record", "-d", "0")
    route = {"channel": "news", "filter": [{"field": "n", "equals": [1, 3]}]}
    app.apply(sources={"in": broker.source(topic) | route})
    broker.publish(topic, numbered(range(4)))
    items = app.wait_for_items("Inbox", "reader", 3)
    assert [item["payload"] for item in items] == [0, {"n": 1}, {"n": 3}]
    eventually(lambda: app.status("in")["counts"]["filtered"] == 2)


def test_the_largest_event_arrives_whole(app, broker, topic):
    app.apply(sources={"in": broker.source(topic) | INBOX})
    text, key = "x" * (1012 * 1024 - 2), "k" * 512
    broker.publish(topic, [Message(key, json.dumps(text).encode(), headers={"a": "b" * 6400})])
    assert app.wait_for_items("Inbox", key)[0]["payload"] == text


def test_a_sink_waits_for_its_broker_and_keeps_the_order_of_an_actor(app, broker, topic):
    broker.service.kill()
    result = app.try_apply(sinks={"out": broker.sink(topic)})
    failed = {"type": "sink.out", "action": "emit", "payload": "not committed", "fail": True}
    app.attempt("invoke", "Inbox/sender", "tell", "-d", json.dumps(failed))
    for number in range(40):
        app.emit("out", number, metadata={"event-key": f"key{number}"})
    broker.service.start()
    assert "out is failing" in result.stderr
    received = []
    eventually(lambda: received.extend(broker.consume(topic)) or len(received) >= 40)
    assert [(it.key, json.loads(it.payload)) for it in received] == [
        (f"key{n}", n) for n in range(40)
    ]
    assert app.attempt("invoke", "sink.out", "emit", "-d", "1").returncode == 7


def test_a_dead_letter_of_a_sink_stays_until_its_event_is_sent(app, broker, topic):
    app.apply(sinks={"out": broker.sink(topic, subject=topic + ".{metadata.region}")})
    app.emit("out", 1)
    [letter] = app.wait_for_dead_letters(1)
    assert "region" in app.attempt("dead-letters", "retry", letter["id"]).stderr
    app.apply(sinks={"out": broker.sink(topic)})
    app.run("dead-letters", "retry", letter["id"])
    assert [it.id for it in broker.consume(topic)] == [letter["requestId"]]


def test_a_frozen_process_is_replaced_and_repeats_nothing(app, broker, topic):
    app.add_connector(broker)
    broker.publish(topic, numbered(range(4000), 50))
    app.apply(sources={"in": broker.source(topic) | LEDGER})

    def reader():
        return app.status("in")["partitions"].get("0", {}).get("instance")

    before = eventually(reader)
    [frozen] = [it for it in app.connectors if it.admin_url.endswith(before.rsplit(":", 1)[1])]
    frozen.freeze()
    broker.publish(topic, numbered(range(4000, 5000), 50))
    eventually(lambda: 4999 in app.items("Ledger", "k49"))
    frozen.thaw()
    eventually(lambda: reader() == before)
    assert_each_once(app, 50, 5000)


def test_a_process_that_cannot_connect_hands_its_sources_over(app, broker, topic):
    log, queue = broker.source(topic), {"nats": broker.login | {"subject": f"{topic}.events"}}
    sources = {"a": log, "b": log, "c": queue, "d": queue}
    app.apply(sources={k: it | LEDGER | {"key": {"constant": k}} for k, it in sources.items()})
    app.add_connector()
    for source in sources:
        assert "--allow-host" in app.wait_for(source, state="failing")["cause"]
    for source in sources:
        eventually(
            lambda key=source: (
                broker.publish(topic, [Message(None, b'{"n": 1}')]) or app.items("Ledger", key)
            )
        )


@pytest.fixture
def cluster(tmp_path):
    """Three nodes on PostgreSQL."""
    script = [ROOT / "tests/scripts/postgres.sh", "run"]
    with (
        subprocess.Popen(script, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as store,
        contextlib.closing(Deployment(tmp_path)) as app,
    ):
        peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        env = {
            "CALLBOARD__STORE__URL": store.stdout.readline().strip(),
            "CALLBOARD__CLUSTER__SECRET": secrets.token_hex(32),
        }
        flags = ["--peers", ",".join(peers), "--bootstrap-expect", 3]
        app.nodes = [
            app.add_node(*flags, env=env | {"CALLBOARD__LISTEN__PEER": it}) for it in peers
        ]
        for node in app.nodes:
            node.start()
        yield app.start()


def test_events_survive_the_failover_of_each_node(cluster, broker, name):
    out, emitted = f"{name}out", []
    for stream in (name, out):
        broker.create(stream)
        cluster.add_connector(broker)
    cluster.apply(sources={"in": broker.source(name) | LEDGER}, sinks={"out": broker.sink(out)})

    def count_emitted():
        emitted.extend(broker.consume(out))
        return len(emitted)

    for index, node in enumerate(cluster.nodes):
        broker.publish(name, numbered(range(index * 1000, (index + 1) * 1000), 50, sink="out"))
        wait_while_progressing(count_emitted, index * 1000 + 1)
        node.kill()
        wait_while_progressing(count_emitted, (index + 1) * 1000)
        assert len(emitted) >= (index + 1) * 1000, "the other nodes have taken over"
        node.start()
    assert_each_once(cluster, 50, 3000)
    by_key = [
        [json.loads(it.payload)["n"] for it in emitted if it.key == f"k{k}"] for k in range(50)
    ]
    assert faults_in(by_key, 3000) == NO_FAULTS
