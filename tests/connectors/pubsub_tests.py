"""Google Cloud Pub/Sub sources and sinks, against pstest."""

import contextlib
import json

import pytest

import contract
from contract import LEDGER, numbered
from processes import eventually
from pubsub_broker import SUBSCRIPTIONS, PubSub, key_file, new_key


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with contextlib.closing(PubSub(tmp_path_factory.mktemp("pubsub"))) as pubsub:
        pubsub.fake.start()
        pubsub.service.start()
        yield pubsub


class TestPubSub(contract.Contract):
    def assert_still_in_broker(self, app, broker, topic, count):
        """Pub/Sub reports no backlog, so two health checks give a pull the time to happen."""
        checks = broker.requests("TestIamPermissions", topic)
        eventually(lambda: broker.requests("TestIamPermissions", topic) >= checks + 2)
        [first] = broker.pull(topic)
        assert (json.loads(first.message.data), first.delivery_attempt) == ({"n": 0}, 1)
        broker.subscriber.modify_ack_deadline(
            subscription=SUBSCRIPTIONS + topic, ack_ids=[first.ack_id], ack_deadline_seconds=0
        )

    def test_wrong_credentials_are_reported_and_can_be_corrected(self, app, broker, topic):
        (app.secrets / "subscriber").write_text(key_file("subscriber", new_key()))
        result = app.try_apply(sources={"in": broker.source(topic) | LEDGER})
        assert result.returncode != 0
        assert "credentials" in result.stderr
        assert "PRIVATE KEY" not in result.stderr + app.connectors[0].log()
        saved_on_windows = "\ufeff" + broker.secrets["subscriber"].replace("\n", "\r\n")
        (app.secrets / "subscriber").write_bytes(saved_on_windows.encode())
        app.wait_for("in", state="running")
        broker.publish(topic, numbered([1]))
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_a_deadline_is_extended_until_the_message_is_stored(self, app, broker, topic):
        queue = topic + "longpoll"
        broker.create(queue)
        app.apply(sources={"in": broker.source(queue, wait_time="10s") | LEDGER})
        eventually(lambda: broker.requests("Pull", queue))
        app.node.freeze()
        broker.publish(queue, numbered([1]))
        eventually(lambda: broker.requests("ModifyAckDeadline", queue) >= 3)
        assert (broker.pull(queue), broker.requests("Acknowledge", queue)) == ([], 0)
        app.node.thaw()
        eventually(lambda: broker.requests("Acknowledge", queue))
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_a_pull_that_reaches_its_deadline_is_no_error(self, app, broker, topic):
        queue = topic + "longpoll"
        broker.create(queue)
        app.apply(sources={"in": broker.source(queue, wait_time="1s") | LEDGER})
        eventually(lambda: broker.requests("Pull", queue) >= 4)
        assert app.wait_for("in", state="running")["last_error"] is None

    def test_refused_acknowledgements_are_repeated_or_deduplicated(self, app, broker, topic):
        """The server refuses the first acknowledgement for good, and the second for a moment."""
        queue = topic + "exactlyonce"
        broker.create(queue)
        app.apply(sources={"in": broker.source(queue) | LEDGER})
        broker.publish(queue, numbered([1, 2]))
        assert app.wait_for_items("Ledger", "k0", 2) == [1, 2]
        status = eventually(lambda: (it := app.status("in"))["counts"]["accepted"] == 2 and it)
        assert (status["counts"]["duplicates"], status["last_error"]) == (1, None)

    def test_events_beyond_the_limits_become_dead_letters(self, app, broker, topic):
        app.apply(sinks={"out": broker.sink(topic, ordering=False)})
        cases = {
            "googclient": {"googclient": "x"},
            '"note" is longer': {"note": "x" * 1025},
            "keys of at most": {"event-key": "x" * 1025},
        }
        for metadata in [*cases.values(), {"note": "x" * 1024}]:
            app.emit("out", 1, metadata=metadata)
        [message] = eventually(lambda: broker.consume(topic))
        assert (message.key, message.headers["event-key"]) == ("", "sender")
        letters = app.wait_for_dead_letters(len(cases))
        assert {it["reason"] for it in letters} == {"EVENT_REJECTED"}
        assert [text for text in cases if not any(text in it["message"] for it in letters)] == []

    def test_mistakes_in_a_definition_are_explained(self, app, broker, topic):
        key, own_url = json.loads(broker.secrets["subscriber"]), app.connectors[0].admin_url
        federated = {"type": "external_account", "credential_source": {"url": own_url}}
        (app.secrets / "federated").write_text(json.dumps(key | federated | {"token_url": own_url}))
        one_line = {"private_key": key["private_key"].replace("\n", "\\n")}
        (app.secrets / "damaged").write_text(json.dumps(key | one_line))
        for text, settings in {
            "--allow-cloud-identity": {"credentials": None},
            "--allow-host": {"endpoint": own_url.removeprefix("http://")},
            "must start with https://": {"endpoint": f"http://{broker.emulator}"},
            "`emulator` excludes": {"emulator": broker.emulator, "endpoint": None, "tls": None},
            "key of a service account": {"credentials": {"secret": "federated"}},
            "PKCS #8": {"credentials": {"secret": "damaged"}},
            "projects/PROJECT/subscriptions/NAME": {"subscription": topic},
            "UnknownIssuer": {"tls": None},
            "roles/pubsub.subscriber": {"credentials": {"secret": "publisher"}},
        }.items():
            result = app.try_apply(sources={"in": broker.source(topic, **settings) | LEDGER})
            assert result.returncode != 0
            assert text in result.stderr

    def test_an_emulator_needs_no_credentials(self, app, broker, topic):
        access = {"emulator": broker.emulator, "endpoint": None, "tls": None, "credentials": None}
        missing = app.try_apply(sinks={"out": broker.sink("missing", **access)})
        assert "does not exist" in missing.stderr
        sinks = {"out": broker.sink(topic, **access)}
        app.apply(sources={"in": broker.source(topic, **access) | LEDGER}, sinks=sinks)
        app.emit("out", {"n": 1}, key="k0")
        assert app.wait_for_items("Ledger", "k0") == [1]
        broker.subscriber.delete_subscription(subscription=SUBSCRIPTIONS + topic)
        assert "does not exist" in app.wait_for("in", state="failing")["cause"]

    def test_the_identity_of_the_process_is_used_if_it_is_allowed(self, app, broker, name):
        broker.create(name)
        env = {"GOOGLE_APPLICATION_CREDENTIALS": str(app.secrets / "subscriber")}
        by_name = broker.endpoint.replace("127.0.0.1", "localhost")
        app.add_connector(broker, "--allow-cloud-identity", f"--allow-host={by_name}", env=env)
        elsewhere = broker.source(name, credentials=None, endpoint=by_name)
        assert "is sent only to" in app.try_apply(sources={"in": elsewhere | LEDGER}).stderr
        app.apply(sources={"in": broker.source(name, credentials=None) | LEDGER})
        broker.publish(name, numbered([1]))
        assert app.wait_for_items("Ledger", "k0") == [1]
