"""Amazon SQS sources and sinks, against ElasticMQ."""

import contextlib
import json
import time

import pytest

import contract
from contract import INBOX, LEDGER, numbered
from processes import eventually
from services import Message
from sqs_broker import Sqs
from sqs_gateway import SECRET, TOKEN


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with contextlib.closing(Sqs(tmp_path_factory.mktemp("sqs"))) as sqs:
        yield sqs.start()


class TestSqs(contract.Contract):
    def assert_still_in_broker(self, app, broker, topic, count):
        super().assert_still_in_broker(app, broker, topic, count)
        first = broker.receive(topic, VisibilityTimeout=1)
        assert {it["Attributes"]["ApproximateReceiveCount"] for it in first} == {"1"}

    def test_bad_messages_become_dead_letters_with_their_origin(self, app, broker, topic):
        """SQS accepts no body that is too large for Callboard, but it accepts such attributes."""
        app.apply(sources={"in": broker.source(topic) | INBOX | {"key": {"field": "to"}}})
        payloads = [b'{"to": "a", "n": 1}', b"{not json", b'{"from": "a"}', b'{"to": "a"}']
        messages = [Message("k0", it, f"id-{n}") for n, it in enumerate(payloads)]
        messages[0].headers["note"] = "x" * 20_000
        messages[1].headers["content-transfer-encoding"] = "base64"
        broker.publish(topic, messages)
        assert [it["payload"] for it in app.wait_for_items("Inbox", "a")] == [{"to": "a"}]
        letters = app.wait_for_dead_letters(3)
        reasons = {"EVENT_TOO_LARGE", "EVENT_NOT_DECODABLE", "EVENT_WITHOUT_KEY"}
        assert {it["reason"] for it in letters} == reasons
        assert all(it["metadata"]["event-id"] in it["message"] for it in letters)

    def test_an_idle_source_keeps_one_long_poll_open(self, app, broker, topic):
        started = time.monotonic()
        app.apply(sources={"in": broker.source(topic, wait_time="3s") | LEDGER})
        eventually(lambda: broker.gateway.counts[topic, "ReceiveMessage"] >= 3)
        assert time.monotonic() - started >= 6
        app.run("connectors", "pause", "in")
        broker.publish(topic, numbered([1]))
        assert broker.receive(topic)[0]["Attributes"]["ApproximateReceiveCount"] == "1"

    def test_a_message_stays_invisible_until_it_is_stored(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic, wait_time="10s") | LEDGER})
        counts = broker.gateway.counts
        eventually(lambda: counts[topic, "ReceiveMessage"])
        app.node.freeze()
        broker.publish(topic, numbered([1]))
        eventually(lambda: counts[topic, "ChangeMessageVisibilityBatch"] >= 4)
        assert (broker.receive(topic), broker.size(topic)) == ([], 1)
        app.node.thaw()
        eventually(lambda: broker.size(topic) == 0)
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_failed_entries_of_a_deletion_are_repeated_or_deduplicated(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        for number, code in enumerate(["InternalError", "ReceiptHandleIsInvalid"]):
            failed = [{"Id": "0", "Code": code, "SenderFault": bool(number)}]
            reply = {"Successful": [], "Failed": failed}
            broker.gateway.faults[topic, "DeleteMessageBatch"].append((200, reply))
            broker.publish(topic, numbered([number]))
            eventually(lambda: broker.size(topic) == 0)
        expected = {"accepted": 2, "duplicates": 1}.items()
        eventually(lambda: expected <= app.status("in")["counts"].items())
        assert app.wait_for_items("Ledger", "k0", 2) == [0, 1]
        assert app.status("in")["last_error"] is None

    @pytest.mark.parametrize("kind", ["fifo", "standard"])
    def test_text_that_sqs_forbids_makes_a_round_trip(self, app, broker, topic, kind):
        queue, key, payload = topic + kind, "żółć " * 30 + "!", {"text": "\uffff"}
        broker.create(queue)
        sinks = {"out": broker.sink(queue, base64=True)}
        app.apply(sources={"in": broker.source(queue) | INBOX}, sinks=sinks)
        app.emit("out", payload, metadata={"event-key": key, "note": "a\uffffb"})
        [item] = app.wait_for_items("Inbox", key)
        assert (item["payload"], item["metadata"]["note"]) == (payload, "a\uffffb")

    def test_a_standard_queue_drains_over_plain_http(self, app, broker, topic):
        queue = topic + "standard"
        broker.create(queue)
        broker.publish(queue, numbered(range(300)))
        source = broker.source(queue, endpoint=f"http://{broker.hosts[1]}", tls=None)
        app.apply(sources={"in": source | LEDGER})
        assert sorted(app.wait_for_items("Ledger", "k0", 300)) == list(range(300))
        eventually(lambda: broker.size(queue) == 0)

    def test_only_events_that_sqs_cannot_carry_become_dead_letters(self, app, broker, topic):
        app.apply(sinks={"out": broker.sink(topic)})
        too_long = 400, {"__type": "InvalidParameterValue", "message": "too long"}
        throttled = 400, {"__type": "RequestThrottled"}
        broker.gateway.faults[topic, "SendMessage"] = [too_long] + [throttled] * 4
        cases = {
            "too long": (1, {}),
            "SQS allows 10": (2, {f"h{n}": "x" for n in range(9)}),
            "aws.trace": (3, {"aws.trace": "x"}),
            "empty value": (4, {"tenant": ""}),
            "base64: true": ("\uffff", {}),
        }
        for payload, metadata in [*cases.values(), ("good", {})]:
            app.emit("out", payload, metadata=metadata)
        [message] = eventually(lambda: broker.consume(topic))
        assert json.loads(message.payload) == "good"
        letters = app.wait_for_dead_letters(len(cases))
        assert {it["reason"] for it in letters} == {"EVENT_REJECTED"}
        assert [text for text in cases if not any(text in it["message"] for it in letters)] == []

    def test_throttling_slows_a_source_down_without_an_error(self, app, broker, topic):
        for action in ("ReceiveMessage", "DeleteMessageBatch"):
            broker.gateway.faults[topic, action] = [(400, {"__type": "RequestThrottled"})] * 7
        broker.publish(topic, numbered(range(30), 3))
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        eventually(lambda: broker.size(topic) == 0)
        status = app.wait_for("in", state="running", pending=0)
        assert (status["last_error"], status["counts"]["duplicates"]) == (None, 0)

    def test_a_sink_sends_waiting_events_in_batches(self, app, broker, topic):
        app.apply(sinks={"out": broker.sink(topic)})
        app.run("connectors", "pause", "out")
        for number in range(40):
            app.emit("out", number, key=f"k{number}")
        app.run("connectors", "resume", "out")
        eventually(lambda: broker.size(topic) == 40)
        assert broker.gateway.counts[topic, "SendMessageBatch"] > 0

    def test_the_tenant_of_a_fair_queue_is_not_the_key(self, app, broker, topic):
        queue = topic + "standard"
        broker.create(queue)
        message = {"MessageId": "1", "ReceiptHandle": "r", "Body": '{"n": 1}'}
        message["Attributes"] = {"MessageGroupId": "tenant"}
        message["MessageAttributes"] = {"event-key": {"DataType": "String", "StringValue": "k0"}}
        broker.gateway.faults[queue, "ReceiveMessage"] = [(200, {"Messages": [message]})]
        app.apply(sources={"in": broker.source(queue) | LEDGER})
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_mistakes_in_a_definition_are_explained(self, app, broker, topic):
        damaged = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
        for text, settings in {
            "--allow-cloud-identity": {"credentials": None},
            "--allow-host": {"endpoint": app.connectors[0].admin_url},
            "queue_url must be a URL": {"queue_url": "arn:aws:sqs:eu-west-1:1:orders"},
            "add `region`": {"region": None},
            "not an AWS region": {"region": "Europe (Ireland)"},
            "from 1s to 20s": {"wait_time": "1m"},
            "tls.ca": {"tls": {"ca": damaged}},
            "UnknownIssuer": {"tls": None},
            "does not exist": {"queue_url": broker.url("missing")},
        }.items():
            result = app.try_apply(sources={"in": broker.source(topic, **settings) | LEDGER})
            assert result.returncode != 0
            assert text in result.stderr

    def test_temporary_credentials_come_from_secrets_or_the_process(self, app, broker, name):
        broker.create(name)
        env = {"AWS_ACCESS_KEY_ID": "TEMPORARY", "AWS_SECRET_ACCESS_KEY": SECRET}
        app.add_connector(broker, "--allow-cloud-identity", env=env | {"AWS_SESSION_TOKEN": TOKEN})
        sink = broker.sink(name)
        sink["sqs"]["credentials"]["session_token"] = {"secret": "token"}
        refusal = app.try_apply(sinks={"out": sink}).stderr
        assert "credentials" in refusal
        assert TOKEN not in refusal + app.connectors[0].log()
        sink["sqs"]["credentials"]["access_key_id"] = "TEMPORARY"
        app.apply(
            sources={"in": broker.source(name, credentials=None) | LEDGER}, sinks={"out": sink}
        )
        app.emit("out", {"n": 1}, key="k0")
        assert app.wait_for_items("Ledger", "k0") == [1]


def test_no_event_is_lost_or_duplicated_when_the_emulator_is_killed(app, tmp_path_factory):
    with contextlib.closing(Sqs(tmp_path_factory.mktemp("sqs"), on_disk=True)) as broker:
        broker.start().create("standard")
        broker.publish("standard", numbered(range(1000)))
        app.add_connector(broker)
        # The source waits for the host, so that the kill follows its first deletion at once.
        app.host.kill()
        app.apply(sources={"in": broker.source("standard") | LEDGER})
        app.host.start()
        eventually(lambda: broker.gateway.counts["standard", "DeleteMessageBatch"])
        contract.restart(broker.emulator)
        app.wait_for_items("Ledger", "k0", 1000)
        eventually(lambda: broker.size("standard") == 0)
        app.wait_for("in", state="running", pending=0)
        assert sorted(app.items("Ledger", "k0")) == list(range(1000))
