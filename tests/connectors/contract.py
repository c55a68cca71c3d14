"""The tests that every broker must pass. A broker's file subclasses them and provides `broker`."""

import itertools
import json
import os
import shutil
import time

from processes import eventually
from services import Message

EVENTS = int(os.environ.get("CONTRACT_EVENTS", "20000"))
KEYS = 100
# Nodes keep request ids for 600 seconds.
OUTAGE_SECONDS = 720
TRACE_ID = "0af7651916cd43dd8448eb211c80319c"
LEDGER = {"type": "Ledger", "action": "add"}
INBOX = {"type": "Inbox", "action": "record"}


def numbered(numbers, keys=1, **fields):
    """Returns events for the Ledger actors k0, k1 and so on."""
    return [
        Message(f"k{n % keys}", json.dumps({"n": n} | fields).encode(), f"id-{n}") for n in numbers
    ]


def faults_in(sequences, count):
    """Compares the numbers that each key received with the numbers below `count`."""
    received = list(itertools.chain(*sequences))
    firsts = (itertools.pairwise(dict.fromkeys(sequence)) for sequence in sequences)
    return {
        "lost": len(set(range(count)) - set(received)),
        "duplicated": len(received) - len(set(received)),
        "reordered": sum(a > b for a, b in itertools.chain(*firsts)),
    }


def wait_while_progressing(measure, goal):
    """Waits until a count reaches a goal, or has stopped growing."""
    try:
        while (before := measure()) < goal:
            eventually(lambda: measure() > before)
    except AssertionError:
        print(f"no progress after {measure()} of {goal}")


def restart(service):
    service.kill()
    service.start()


def long_outage(app, broker):
    """Stops everything for longer than the request id window. Recent acknowledgements are lost."""
    broker.service.freeze()
    services = [broker.service, app.node, *app.connectors]
    for service in reversed(services):
        service.kill()
    if os.environ.get("CONTRACT_REAL_OUTAGE"):
        time.sleep(OUTAGE_SECONDS)
    else:
        app.shift_clock(OUTAGE_SECONDS)
    for service in services:
        service.start()


class Contract:
    # A size that the broker accepts and Callboard does not.
    too_large = 1_500_000

    def publish_until(self, app, broker, topic, messages, fault):
        """Publishes messages, and causes a fault while they are being delivered."""
        app.run("connectors", "pause", "in")
        broker.publish(topic, messages)
        app.run("connectors", "resume", "in", "--no-wait")
        first = json.loads(messages[0].payload)["n"]
        wait_while_progressing(lambda: max([-1, *app.items("Ledger", messages[0].key)]), first)
        fault()

    def test_no_event_is_lost_duplicated_or_reordered(self, app, broker, topic, request):
        out = f"{topic}out"
        broker.create(out)
        app.add_connector(broker)
        app.apply(sources={"in": broker.source(topic) | LEDGER}, sinks={"out": broker.sink(out)})
        faults = [
            *(lambda it=it: restart(it) for it in app.connectors),
            lambda: restart(app.node),
            lambda: restart(app.host),
            lambda: restart(broker.service),
            lambda: long_outage(app, broker),
            app.connectors[0].kill,
            lambda: (app.connectors[1].kill(), app.connectors[0].start()),
        ]
        messages = numbered(range(EVENTS), KEYS, sink="out")
        size = -(-EVENTS // len(faults))
        for index, fault in enumerate(faults):
            self.publish_until(app, broker, topic, messages[index * size :][:size], fault)

        emitted, ids = {}, {}

        def count_emitted():
            for message in broker.consume(out):
                number = json.loads(message.payload)["n"]
                emitted.setdefault(message.key, []).append(number)
                ids.setdefault(number, set()).add(message.id)
            return len(ids)

        wait_while_progressing(count_emitted, EVENTS)
        app.wait_for("in", state="running", pending=0)
        source = faults_in([app.items("Ledger", f"k{key}") for key in range(KEYS)], EVENTS)
        sink = faults_in(list(emitted.values()), EVENTS)
        result = f"{EVENTS} events, into actors {source}, out of the sink {sink}"
        request.node.user_properties.append((broker.kind, result))
        assert source == {"lost": 0, "duplicated": 0, "reordered": 0}
        assert (sink["lost"], sink["reordered"], len(emitted)) == (0, 0, KEYS)
        assert all(len(it) == 1 for it in ids.values()), "a repeated event keeps its id"
        assert len(set().union(*ids.values())) == EVENTS
        assert app.dead_letters() == []

    def test_payload_headers_and_trace_context_go_in_and_out(self, app, broker, topic):
        out = f"{topic}out"
        broker.create(out)
        app.apply(sources={"in": broker.source(topic) | INBOX}, sinks={"out": broker.sink(out)})
        payload = {"amount": 2**63 + 1, "note": "żółć 🙂"}
        headers = {"tenant": "a b", "traceparent": f"00-{TRACE_ID}-b7ad6b7169203331-01"}
        forged = headers | {"callboard-principal": "key:admin"}
        broker.publish(topic, [Message("k0", json.dumps(payload).encode(), "id-1", forged)])
        [item] = app.wait_for_items("Inbox", "k0")
        metadata = item["metadata"]
        assert item["payload"] == payload
        assert (metadata["tenant"], metadata["event-source"]) == ("a b", "in")
        assert "key:connect" in item["principal"]
        assert metadata["event-id"]
        assert TRACE_ID in metadata["traceparent"]

        app.emit("out", payload, key="k7", metadata=headers)
        [message] = eventually(lambda: broker.consume(out))
        assert (message.key, json.loads(message.payload)) == ("k7", payload)
        assert message.id
        assert message.headers["tenant"] == "a b"
        assert TRACE_ID in message.headers["traceparent"]
        assert "callboard-principal" not in message.headers

    def test_bad_messages_become_dead_letters_with_their_origin(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | INBOX | {"key": {"field": "to"}}})
        large = json.dumps({"to": "a", "text": "x" * self.too_large}).encode()
        payloads = [large, b"{not json", b'{"from": "a"}', b'{"to": "a"}']
        broker.publish(topic, [Message("k0", it, f"id-{n}") for n, it in enumerate(payloads)])
        assert [it["payload"] for it in app.wait_for_items("Inbox", "a")] == [{"to": "a"}]
        reasons = {"EVENT_TOO_LARGE", "EVENT_NOT_DECODABLE", "EVENT_WITHOUT_KEY"}
        eventually(lambda: {it["reason"] for it in app.dead_letters()} == reasons)
        for letter in app.dead_letters():
            assert letter["metadata"]["event-source"] == "in"
            assert letter["metadata"]["event-id"] in letter["message"]

    def test_wrong_credentials_are_reported_and_can_be_corrected(self, app, broker, topic):
        (app.secrets / "password").write_text("not-the-password-at-all")
        result = app.try_apply(sources={"in": broker.source(topic) | LEDGER})
        assert result.returncode != 0
        assert "credentials" in result.stderr
        assert "not-the-password" not in result.stderr + app.connectors[0].log()
        (app.secrets / "password").write_text(broker.secrets["password"])
        app.wait_for("in", state="running")
        broker.publish(topic, numbered([1]))
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_only_one_event_is_fetched_without_a_host(self, app, broker, topic):
        """That event is the demand on which an autoscaler starts a host."""
        app.host.kill()
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        app.wait_for("in", state="running")
        broker.publish(topic, numbered([-1]))
        assert "no host" in app.wait_for("in", state="waiting", pending=1)["cause"]
        broker.publish(topic, numbered(range(30)))
        self.assert_still_in_broker(app, broker, topic, 30)
        app.host.start()
        assert app.wait_for_items("Ledger", "k0", 31) == list(range(-1, 30))

    def assert_still_in_broker(self, app, broker, topic, count):
        assert app.wait_for("in", lag=count)["counts"]["accepted"] == 1


class LogContract(Contract):
    """The additional tests of a broker that keeps its events after they were read."""

    def test_a_running_source_reads_the_events_after_a_restored_backup(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        broker.publish(topic, numbered(range(3)))
        app.wait_for_items("Ledger", "k0", 3)
        app.run("backup", "--full", app.folder / "backup")
        broker.publish(topic, numbered(range(3, 6)))
        app.wait_for_items("Ledger", "k0", 6)
        app.restore(app.folder / "backup")
        assert app.wait_for_items("Ledger", "k0", 6) == list(range(6))

    def test_a_truncated_log_stops_the_source_until_a_seek(self, app, broker, topic):
        """One source sees the short log. The other is absent until the log has grown again."""
        sources = {it: broker.source(topic) | LEDGER | {"key": {"constant": it}} for it in "ab"}
        broker.publish(topic, numbered(range(2)))
        data, snapshot = broker.data(topic), app.folder / "snapshot"
        broker.service.freeze()
        shutil.copytree(data, snapshot)
        broker.service.thaw()
        broker.publish(topic, numbered(range(2, 5)))
        app.apply(sources=sources)
        for name in sources:
            app.wait_for_items("Ledger", name, 5)
        app.run("connectors", "delete", "b")

        def assert_stopped(name):
            eventually(lambda: "connectors seek" in (app.status(name).get("cause") or ""))
            assert app.items("Ledger", name) == list(range(5))

        broker.service.kill()
        shutil.rmtree(data)
        shutil.copytree(snapshot, data)
        broker.service.start()
        assert_stopped("a")
        app.run("connectors", "delete", "a")
        broker.publish(topic, numbered(range(10, 16)))
        restart(app.connectors[0])
        assert app.try_apply(sources=sources).stderr.count("truncated") == 2
        for name in sources:
            assert_stopped(name)
            app.run("connectors", "seek", name, "earliest")
            assert app.wait_for_items("Ledger", name, 13)[5:] == [0, 1, *range(10, 16)]

    def test_a_future_start_time_is_honoured_and_can_be_moved(self, app, broker, topic):
        source = broker.source(topic) | LEDGER
        app.apply(sources={"in": source | {"start": "2200-01-01"}})
        broker.publish(topic, numbered([0]))
        eventually(lambda: app.status("in")["counts"]["filtered"] == 1)
        start = int(time.time()) + 3
        text = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(start))
        app.apply(sources={"in": source | {"start": text}})
        eventually(lambda: time.time() > start)
        broker.publish(topic, numbered([1]))
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_a_mistyped_start_time_does_not_outlive_its_source(self, app, broker, topic):
        source = broker.source(topic) | LEDGER
        app.apply(sources={"in": source | {"start": "2200-01-01"}})
        broker.publish(topic, numbered([0]))
        eventually(lambda: app.status("in")["counts"]["filtered"] == 1)
        app.run("connectors", "delete", "in")
        app.apply(sources={"in": source})
        assert app.wait_for_items("Ledger", "k0") == [0]

    def test_a_renamed_source_continues_and_others_are_pruned(self, app, broker, topic):
        source = broker.source(topic) | LEDGER
        app.apply(sources={"old": source}, sinks={"out": broker.sink(topic)})
        broker.publish(topic, numbered([0]))
        app.wait_for_items("Ledger", "k0")
        assert "renamed_from: old" in app.try_apply(None, "--prune", sources={"in": source}).stderr
        result = app.try_apply(None, "--prune", sources={"in": source | {"renamed_from": "old"}})
        assert (result.returncode, "renamed" in result.stdout) == (0, True)
        assert app.run("connectors", "list", "-o", "name").split() == ["in"]
        broker.publish(topic, numbered([1]))
        assert app.wait_for_items("Ledger", "k0", 2) == [0, 1]
