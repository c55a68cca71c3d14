"""The Kafka source and sink, against a real broker. All classes share it."""

import contextlib
import json

import pytest

pytest.register_assert_rewrite("kafka_formats", "kafka_security", "kafka_source")

import contract  # noqa: E402
import kafka_formats  # noqa: E402
import kafka_security  # noqa: E402
import kafka_source  # noqa: E402
from kafka_broker import Kafka  # noqa: E402
from processes import eventually  # noqa: E402
from services import Message  # noqa: E402


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with contextlib.closing(Kafka(tmp_path_factory.mktemp("kafka"))) as kafka:
        yield kafka.start()


@pytest.fixture
def topic(app, broker, name):
    """A topic with one partition, and a connector process that may use it."""
    broker.create(name, 1)
    app.add_connector(broker)
    return name


class TestKafka(contract.LogContract):
    @pytest.fixture
    def topic(self, app, broker, name):
        broker.create(name, 4)
        app.add_connector(broker)
        return name


class TestRecords(kafka_source.Records):
    pass


class TestPositions(kafka_source.Positions):
    pass


class TestFormats(kafka_formats.Formats):
    pass


class TestSecurity(kafka_security.Security):
    pass


def take(broker, topic, count):
    records = []
    eventually(lambda: records.extend(broker.records(topic)) or len(records) >= count)
    return records


def test_the_sink_partitions_like_the_java_client(app, broker, name):
    broker.create(name, 7)
    app.add_connector(broker)
    app.apply(sinks={"out": broker.sink(name)})
    keys = [prefix + "x" * length for prefix in ("k", "ż", "🙂") for length in range(8)]
    broker.publish(name, [Message(key, b"0") for key in keys])
    expected = {it.key(): it.partition() for it in take(broker, name, len(keys))}
    for key in keys:
        app.emit("out", 1, metadata={"event-key": key})
    records = take(broker, name, len(keys))
    assert {it.key(): it.partition() for it in records} == expected
    assert dict(records[0].headers())["content-type"] == b"application/json"


def test_a_rejected_event_does_not_affect_the_others_in_its_batch(app, broker, name):
    broker.create(name, 1, {"max.message.bytes": "2000"})
    app.add_connector(broker)
    app.apply(sinks={"out": broker.sink(name)})
    # The events collect while the first request waits for the broker.
    broker.service.freeze()
    try:
        for n in range(20):
            app.emit("out", {"n": n, "text": "x" * (3000 if n == 9 else 500)}, key=f"k{n}")
    finally:
        broker.service.thaw()
    numbers = {json.loads(it.value())["n"] for it in take(broker, name, 19)}
    assert numbers == set(range(20)) - {9}
    [letter] = app.wait_for_dead_letters(1)
    assert letter["reason"] == "EVENT_REJECTED"
    assert "max.message.bytes" in letter["message"]


@pytest.fixture
def second(broker):
    with broker.extra_server(2) as server:
        yield server


def test_source_and_sink_follow_a_new_leader(app, broker, second, name):
    out, emitted = f"{name}out", {}
    for topic in (name, out):
        broker.create(topic, 1, replicas=(2, 1))
    app.add_connector(broker, "--allow-host", second.addresses["SASL"])
    source = broker.source(name, lag_group=False) | contract.LEDGER
    app.apply(sources={"in": source}, sinks={"out": broker.sink(out)})
    producer = broker.producer({"enable.idempotence": True})

    def has_emitted(count):
        emitted.update((json.loads(it.payload)["n"], it.id) for it in broker.consume(out))
        return len(emitted) == count

    def pass_events(start, leader):
        broker.publish(name, contract.numbered(range(start, start + 50), sink="out"), producer)
        eventually(lambda: has_emitted(start + 50))
        assert [broker.partitions(it)[0].leader for it in (name, out)] == [leader] * 2

    pass_events(0, leader=2)
    second.kill()
    pass_events(50, leader=1)
    second.start()
    # This time, the former leader keeps running and rejects the requests.
    for topic in (name, out):
        broker.elect_preferred_leader(topic)
    pass_events(100, leader=2)
    assert app.items("Ledger", "k0") == list(emitted) == list(range(150))
    assert app.dead_letters() == []


def test_an_unclean_election_stops_the_source(app, broker, second, name):
    """The log has grown past the cursor again before the source sees it."""
    with broker.extra_server(3) as third:
        broker.create(name, 1, {"unclean.leader.election.enable": "true"}, replicas=(2, 3))
        hosts = [f"--allow-host={it.addresses['SASL']}" for it in (second, third)]
        connector = app.add_connector(broker, *hosts)
        app.apply(sources={"in": broker.source(name, lag_group=False) | contract.LEDGER})
        broker.publish(name, contract.numbered(range(2)))
        third.kill()
        eventually(lambda: broker.partitions(name)[0].isrs == [2])
        broker.publish(name, contract.numbered(range(2, 5)))
        app.wait_for_items("Ledger", "k0", 5)
        connector.freeze()
        second.kill()
        third.start()
        eventually(lambda: broker.partitions(name)[0].leader == 3)
        broker.publish(name, contract.numbered(range(10, 16)))
        connector.thaw()
        eventually(lambda: "lacks the records from offset 2" in str(app.status("in").get("cause")))
        assert app.items("Ledger", "k0") == list(range(5))
        app.run("connectors", "seek", "in", "2")
        assert app.wait_for_items("Ledger", "k0", 11)[5:] == list(range(10, 16))


def test_a_partition_without_a_leader_does_not_stop_the_others(app, broker, second, name):
    broker.create(name, 2, replicas=(1,), last=(2,))
    app.add_connector(broker, "--allow-host", second.addresses["SASL"])
    app.apply(sources={"in": broker.source(name, lag_group=False) | contract.LEDGER})
    second.kill()
    eventually(lambda: "list the offsets" in str(app.status("in")["last_error"]))
    broker.publish(name, contract.numbered([1]), partition=0)
    assert app.wait_for_items("Ledger", "k0") == [1]
    assert app.wait_for("in", state="failing")["partitions"]["0"]["state"] == "running"


class TestPartitions(kafka_source.Partitions):
    pass
