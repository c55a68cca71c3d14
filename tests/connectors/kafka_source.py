"""Tests of the Kafka source. kafka_tests.py runs them."""

import collections
import contextlib
import secrets

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, TopicPartition
from confluent_kafka.admin import NewPartitions

from contract import INBOX, LEDGER, numbered
from kafka_broker import results
from processes import TIMEOUT, eventually
from services import Message

JANUARY_1_MS = 1_704_067_200_000
DAY_MS = 86_400_000


def into(broker, topic, actor, **settings):
    """Defines a source that sends every event to one Ledger."""
    return broker.source(topic) | LEDGER | {"key": {"constant": actor}} | settings


def expect(app, numbers, actor="k0"):
    assert app.wait_for_items("Ledger", actor, len(numbers)) == list(numbers)


def partitions(app, field):
    return {int(index): it[field] for index, it in app.status("in")["partitions"].items()}


def committed(broker, group, topic):
    request = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0)])
    with contextlib.suppress(KafkaException):
        [found] = results(broker.admin.list_consumer_group_offsets([request]))
        return found.topic_partitions[0].offset


def transactional(broker, name):
    producer = broker.producer({"transactional.id": name, "transaction.timeout.ms": 600_000})
    producer.init_transactions(TIMEOUT)
    return producer


class Records:
    def test_only_committed_transactions_are_delivered(self, app, broker, topic):
        a, b = (transactional(broker, topic + it) for it in "ab")

        def begin(producer, numbers, **fields):
            producer.begin_transaction()
            for message in numbered(numbers, **fields):
                broker.publish(topic, [message], producer)

        # The first aborted transaction spans several fetches, and overlaps a committed one.
        begin(a, range(-6, 0), text="x" * 100_000)
        begin(b, [0, 1])
        a.abort_transaction()
        b.commit_transaction()
        begin(a, [2])
        a.commit_transaction()
        begin(a, [-7])
        a.abort_transaction()
        begin(b, [-8])
        broker.publish(topic, numbered([3]))
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        expect(app, [0, 1, 2])
        app.wait_for("in", lag=0, pending=0)
        assert "open transaction" in app.wait_for("in", state="waiting")["cause"]
        expect(app, [0, 1, 2])
        b.abort_transaction()
        expect(app, [0, 1, 2, 3])
        # The log ends with a marker. It has twelve records and five markers.
        eventually(lambda: (partitions(app, "offset"), partitions(app, "lag")) == ({0: 17}, {0: 0}))
        eventually(lambda: committed(broker, "callboard-in", topic) == 17)

    def test_every_codec_and_records_above_the_fetch_size(self, app, broker, topic):
        for index, codec in enumerate(["gzip", "snappy", "lz4", "zstd", "none"]):
            producer = broker.producer({"compression.type": codec, "linger.ms": 100})
            messages = numbered(range(index * 20, index * 20 + 19), text="abc" * 5000)
            messages += numbered([index * 20 + 19], text=secrets.token_hex(300_000))
            broker.publish(topic, messages, producer)
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        expect(app, range(100))

    def test_gaps_from_compaction_are_not_missed_events(self, app, broker, name):
        config = {"cleanup.policy": "compact", "segment.ms": "1000"}
        broker.create(name, 1, config | {"min.cleanable.dirty.ratio": "0"})
        for numbers in (range(5), [5], [9], [10, 12, 14]):
            broker.publish(name, numbered(numbers, keys=5), timestamp=JANUARY_1_MS)
        # The newer timestamp starts a segment, so that the first one can be compacted.
        broker.publish(name, [Message("last", b'{"n": 99}')])

        def is_compacted():
            with contextlib.closing(Consumer(broker.client | {"group.id": name})) as consumer:
                consumer.assign([TopicPartition(name, 0, 0)])
                return consumer.poll(TIMEOUT).offset() == 1

        eventually(is_compacted)
        app.add_connector(broker)
        app.apply(sources={"in": into(broker, name, "k0")})
        expect(app, [1, 3, 10, 12, 14, 99])
        assert app.wait_for("in", lag=0)["counts"]["missed"] == 0
        assert app.dead_letters() == []

    def test_odd_records_do_not_stop_the_source(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | INBOX})
        headers = [("null", None), ("binary", b"\xff\x00"), ("twice", "1"), ("twice", "2")]
        bad = [Message("k0", None), Message(None, b"1"), Message(b"\x00\xff\xfe", b"2")]
        broker.publish(topic, [*bad, Message("k0", b"3", headers=headers)])
        assert [it["payload"] for it in app.wait_for_items("Inbox", "k0")] == [3]
        reasons = sorted(it["reason"] for it in app.wait_for_dead_letters(3))
        assert reasons == ["EVENT_IS_TOMBSTONE", "EVENT_WITHOUT_KEY", "EVENT_WITHOUT_KEY"]

    def test_a_topic_with_log_append_time_gives_the_time_of_the_broker(self, app, broker, name):
        broker.create(name, 1, {"message.timestamp.type": "LogAppendTime"})
        broker.publish(name, numbered([0]), timestamp=JANUARY_1_MS)
        [record] = eventually(lambda: broker.records(name))
        app.add_connector(broker)
        app.apply(sources={"in": broker.source(name) | INBOX})
        [item] = app.wait_for_items("Inbox", "k0")
        assert int(item["metadata"]["event-time"]) == record.timestamp()[1] > JANUARY_1_MS

    def test_a_damaged_batch_is_reported_and_can_be_skipped(self, app, broker, topic):
        for number in range(3):
            broker.publish(topic, numbered([number]))
        with next(broker.folder.glob(f"kafka-1/{topic}-0/*.log")).open("r+b") as segment:
            segment.seek(segment.read().index(b'{"n": 1}'))
            segment.write(b'{"n": 7}')
        app.try_apply(sources={"in": broker.source(topic) | LEDGER})
        assert "seek the partition to 2" in app.wait_for("in", state="failing")["cause"]
        app.run("connectors", "seek", "in", "2", "--partition", "0")
        expect(app, [0, 2])


class Positions:
    def test_start_positions(self, app, broker, topic):
        for day in range(3):
            broker.publish(topic, numbered([day]), timestamp=JANUARY_1_MS + day * DAY_MS)
        starts = {"latest": "latest", "time": "2024-01-01T12:00:00Z", "after": "2024-02-01"}
        app.apply(sources={key: into(broker, topic, key, start=it) for key, it in starts.items()})
        broker.publish(topic, numbered([3]))
        for actor, numbers in {"latest": [3], "time": [1, 2, 3], "after": [3]}.items():
            expect(app, numbers, actor)

    def test_a_source_takes_over_from_a_stopped_consumer_group(self, app, broker, topic):
        broker.publish(topic, numbered(range(5)))
        sources = {"in": into(broker, topic, "k0", start={"group": topic})}
        assert "has no offsets" in app.try_apply(sources=sources).stderr
        settings = {"group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        app.connectors[0].kill()
        with contextlib.closing(Consumer(broker.client | settings)) as consumer:
            consumer.subscribe([topic])
            consumer.commit(consumer.poll(TIMEOUT), asynchronous=False)
            app.connectors[0].start()
            eventually(lambda: "still has consumers" in str(app.status("in")))
            consumer.commit(consumer.poll(TIMEOUT), asynchronous=False)
        expect(app, [2, 3, 4])

    def test_topics_are_added_and_moved_separately(self, app, broker, topic):
        other = f"{topic}b"
        broker.create(other, 1)
        broker.publish(topic, numbered([0]))
        broker.publish(other, numbered([1]))
        source = into(broker, topic, "k0")
        app.apply(sources={"in": source})
        expect(app, [0])
        source["kafka"]["topics"] = [other, source["kafka"].pop("topic")]
        app.apply(sources={"in": source})
        expect(app, [0, 1])
        assert f"{other}/0" in app.run("connectors", "describe", "in")
        assert "--topic" in app.attempt("connectors", "seek", "in", "0").stderr
        app.run("connectors", "seek", "in", "0", "--topic", other)
        expect(app, [0, 1, 1])

    def test_two_sources_are_merged_through_the_lag_group(self, app, broker, topic):
        other = f"{topic}b"
        broker.create(other, 1)
        broker.publish(other, numbered([0]))
        merged = into(broker, topic, "k0")
        app.apply(sources={"in": merged, "old": into(broker, other, "k0")})
        expect(app, [0])
        merged["kafka"]["topics"] = [merged["kafka"].pop("topic"), other]
        assert "pause old" in app.try_apply(None, "--prune", sources={"in": merged}).stderr
        app.run("connectors", "pause", "old")
        broker.publish(other, numbered([1]))
        eventually(lambda: committed(broker, "callboard-old", other) == 1)
        sources = {"in": merged | {"start": {"group": "callboard-old"}}}
        assert app.try_apply(None, "--prune", sources=sources).returncode == 0
        expect(app, [0, 1])

    def test_seek_moves_one_partition_or_all(self, app, broker, name):
        broker.create(name, 2)
        for index in range(2):
            broker.publish(name, numbered(range(index, 6, 2), keys=2), partition=index)
        app.add_connector(broker)
        app.apply(sources={"in": broker.source(name) | LEDGER})
        expect(app, [0, 2, 4])
        expect(app, [1, 3, 5], "k1")
        app.run("connectors", "seek", "in", "1", "--partition", "1")
        expect(app, [1, 3, 5, 3, 5], "k1")
        app.run("connectors", "seek", "in", "earliest")
        expect(app, [1, 3, 5, 3, 5, 1, 3, 5], "k1")
        expect(app, [0, 2, 4, 0, 2, 4])

    def test_a_recreated_topic_is_not_read_from_the_old_offset(self, app, broker, topic):
        automatic = into(broker, topic, "auto", on_reset="earliest")
        app.apply(sources={"in": into(broker, topic, "k0"), "auto": automatic})
        broker.publish(topic, numbered(range(2)))
        expect(app, range(2))
        expect(app, range(2), "auto")
        # The process continues with its old metadata, and its offset exists in the new topic.
        app.connectors[0].freeze()
        broker.delete(topic)
        broker.create(topic, 1)
        broker.publish(topic, numbered(range(2, 7)))
        app.connectors[0].thaw()
        expect(app, range(7), "auto")
        eventually(lambda: "recreated" in (app.status("in").get("cause") or ""))
        expect(app, range(2))
        app.run("connectors", "seek", "in", "earliest")
        expect(app, range(7))

    def test_records_deleted_past_the_cursor_are_reported(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        broker.publish(topic, numbered(range(2)))
        expect(app, range(2))
        app.run("connectors", "pause", "in")
        broker.publish(topic, numbered(range(2, 9)))
        results(broker.admin.delete_records([TopicPartition(topic, 0, 7)]))
        app.run("connectors", "resume", "in")
        expect(app, [0, 1, 7, 8])
        assert [it["reason"] for it in app.wait_for_dead_letters(1)] == ["EVENTS_EXPIRED"]
        eventually(lambda: app.status("in")["counts"]["missed"] == 5)

    def test_the_lag_group_can_be_renamed_or_turned_off(self, app, broker, topic):
        broker.publish(topic, numbered([0]))
        app.apply(sources={"off": broker.source(topic, lag_group=False) | LEDGER})
        expect(app, [0])
        app.apply(sources={"in": broker.source(topic, lag_group="monitor") | LEDGER})
        eventually(lambda: committed(broker, "monitor", topic) == 1)
        assert committed(broker, "callboard-off", topic) < 0

    def test_a_missing_topic_is_reported_and_not_created(self, app, broker, name):
        app.add_connector(broker)
        app.try_apply(sources={"in": into(broker, name, "k0")}, sinks={"out": broker.sink(name)})
        for connector in ("in", "out"):
            assert "does not exist" in app.wait_for(connector, state="failing")["cause"]
        broker.create(name)
        app.emit("out", {"n": 1})
        expect(app, [1])


class Partitions:
    def test_an_added_partition_is_read_from_its_start(self, app, broker, topic):
        app.apply(sources={"in": into(broker, topic, "k0", start="latest")})
        app.connectors[0].freeze()
        results(broker.admin.create_partitions([NewPartitions(topic, 2, [[1]])]))
        broker.wait_for_partitions(topic, 2)
        broker.publish(topic, numbered(range(3)), partition=1)
        app.connectors[0].thaw()
        expect(app, range(3))

    def test_a_partition_that_was_added_while_the_source_was_deleted(self, app, broker, topic):
        sources = {"in": into(broker, topic, "k0", start="latest")}
        app.apply(sources=sources)
        broker.publish(topic, numbered([0]))
        expect(app, [0])
        app.run("connectors", "delete", "in")
        results(broker.admin.create_partitions([NewPartitions(topic, 2, [[1]])]))
        broker.wait_for_partitions(topic, 2)
        broker.publish(topic, numbered([1, 2]), partition=1)
        app.apply(sources=sources)
        expect(app, [0, 1, 2])

    def test_the_added_partitions_of_a_recreated_topic_stop_too(self, app, broker, topic):
        automatic = into(broker, topic, "auto", on_reset="earliest")
        app.apply(sources={"in": into(broker, topic, "k0"), "auto": automatic})
        broker.publish(topic, numbered([0]))
        for actor in ("k0", "auto"):
            expect(app, [0], actor)
        app.connectors[0].freeze()
        broker.delete(topic)
        broker.create(topic, 2)
        broker.publish(topic, numbered([1, 2, 3]), partition=1)
        results(broker.admin.delete_records([TopicPartition(topic, 1, 2)]))
        app.connectors[0].thaw()
        expect(app, [0, 3], "auto")
        eventually(lambda: app.status("auto")["counts"]["missed"] == 2)
        eventually(lambda: partitions(app, "state") == {0: "failing", 1: "failing"})
        expect(app, [0])
        app.run("connectors", "seek", "in", "earliest")
        expect(app, [0, 3])

    def test_two_instances_share_100_partitions(self, app, broker, name):
        broker.create(name, 100)
        app.add_connector(broker)
        app.apply(sources={"in": broker.source(name) | LEDGER})
        producer = broker.producer({"linger.ms": 0})

        def publish(number):
            broker.publish(name, numbered([number], keys=100), producer, partition=number % 100)

        def use_every_partition(start):
            for index in range(100):
                publish(start + index)
            for index in range(100):
                expect(app, range(index, start + 100, 100), f"k{index}")

        def is_shared():
            shares = collections.Counter(partitions(app, "instance").values())
            return len(shares) == 2 and min(shares.values()) >= 25

        use_every_partition(0)
        app.add_connector(broker)
        eventually(is_shared)
        use_every_partition(100)
        app.connectors[0].kill()
        use_every_partition(200)
        eventually(lambda: partitions(app, "lag") == dict.fromkeys(range(100), 0))
