"""NATS sources, sinks and bridges against a real server."""

import base64
import contextlib
import json
import secrets
import socket
from datetime import UTC, datetime, timedelta

import nkeys
import pytest

import contract
from contract import INBOX, LEDGER, numbered, restart
from deployment import Deployment
from http_certificates import MUTUAL_TLS, Certificates
from nats_broker import CoreNats, JetStream
from processes import TIMEOUT, eventually
from services import Message


def failure(app, **sections):
    result = app.try_apply(**sections)
    assert result.returncode != 0
    return result.stderr


def wait_for_error(app, name, text):
    eventually(lambda: text in json.dumps(app.status(name)))


def publish_raw(broker, subject, header, payload, count=1):
    """Publishes a header line that client libraries refuse to send, or very many messages."""
    login = json.dumps(
        {"user": "app", "pass": broker.secrets["password"], "headers": True, "verbose": False}
    )
    block = b"NATS/1.0\r\nevent-key: k0\r\n%b\r\n\r\n" % header
    line = f"HPUB {subject} {len(block)} {len(block + payload)}\r\n".encode()
    with socket.create_connection(("127.0.0.1", broker.port), TIMEOUT) as connection:
        connection.sendall(f"CONNECT {login}\r\n".encode())
        connection.sendall((line + block + payload + b"\r\n") * count + b"PING\r\n")
        assert b"PONG\r\n" in connection.makefile("rb")


class TestJetStream(contract.LogContract):
    @pytest.fixture(scope="class")
    @classmethod
    def broker(cls, tmp_path_factory):
        with contextlib.closing(JetStream(tmp_path_factory.mktemp("nats"))) as broker:
            yield broker

    def test_lag_reaches_zero_past_filtered_and_deleted_messages(self, app, broker, topic):
        for number, subject in enumerate("abaaba"):
            broker.publish(topic, numbered([number]), subject)
        for sequence in (3, 6):
            broker.run(broker.streams.delete_msg(topic, sequence))
        common = LEDGER | {"start": "earliest"}
        some = broker.source(topic, subject=f"{topic}.a") | {"key": {"subject_token": 2}}
        app.apply(sources={"some": some | common, "all": broker.source(topic) | common})
        assert app.wait_for_items("Ledger", "a", 2) == [0, 3]
        assert app.wait_for_items("Ledger", "k0", 4) == [0, 1, 3, 4]
        for name in ("some", "all"):
            assert app.wait_for(name, lag=0)["counts"]["missed"] == 0

    def test_only_recreating_a_stream_changes_its_identity(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        for n in range(2):
            broker.run(
                broker.streams.update_stream(name=topic, subjects=[f"{topic}.>"], max_msgs=99 + n)
            )
            restart(broker.service)
            broker.publish(topic, numbered([n]))
            app.wait_for_items("Ledger", "k0", n + 1)
        broker.delete(topic)
        broker.create(topic)
        broker.publish(topic, numbered(range(2, 6)))
        eventually(lambda: "recreated" in (app.status("in").get("cause") or ""))
        app.run("connectors", "seek", "in", "earliest")
        assert app.wait_for_items("Ledger", "k0", 6) == list(range(6))

    def test_a_source_starts_at_a_time(self, app, broker, topic):
        broker.publish(topic, numbered([0]))
        # A start time is rounded down to a millisecond.
        time = datetime.now(UTC) + timedelta(milliseconds=1)
        eventually(lambda: datetime.now(UTC) > time)
        start = time.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        broker.publish(topic, numbered([1, 2]))
        app.apply(sources={"in": broker.source(topic) | LEDGER | {"start": start}})
        assert app.wait_for_items("Ledger", "k0", 2) == [1, 2]

    def test_messages_beyond_the_limit_of_a_subject_are_counted(self, app, broker, name):
        broker.create(name, max_msgs_per_subject=3)
        broker.publish(name, numbered([-1]), "quiet")
        app.add_connector(broker)
        filters = {"all": f"{name}.>", "some": f"{name}.busy"}
        route = {key: LEDGER | {"key": {"constant": key}} for key in filters}
        app.apply(
            sources={k: broker.source(name, subject=v) | route[k] for k, v in filters.items()}
        )
        app.wait_for_items("Ledger", "all")
        app.connectors[0].kill()
        broker.publish(name, numbered(range(10)), "busy")
        broker.publish(name, numbered([10]), "quiet")
        app.connectors[0].start()
        for source, numbers in {"all": [-1, 7, 8, 9, 10], "some": [7, 8, 9]}.items():
            assert app.wait_for_items("Ledger", source, len(numbers)) == numbers
            eventually(lambda source=source: app.status(source)["counts"]["missed"] == 7)
        assert {it["reason"] for it in app.wait_for_dead_letters(2)} == {"EVENTS_EXPIRED"}

    def test_a_padded_key_makes_a_round_trip(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | INBOX}, sinks={"out": broker.sink(topic)})
        app.emit("out", 1, metadata={"event-key": "C%17  "})
        assert app.wait_for_items("Inbox", "C%17  ")[0]["payload"] == 1

    def test_messages_that_expire_while_the_source_reads_are_counted(self, app, broker, name):
        broker.create(name, max_msgs=5)
        app.add_connector(broker)
        app.apply(sources={"in": broker.source(name) | LEDGER})
        publish_raw(broker, f"{name}.a", b"a: b", b'{"n": 0}', 1499)
        broker.publish(name, numbered([1]))
        eventually(lambda: 1 in app.items("Ledger", "k0"))
        missed = 1500 - len(app.items("Ledger", "k0"))
        assert missed > 0
        eventually(lambda: app.status("in")["counts"]["missed"] == missed)

    def test_odd_messages_do_not_stop_the_stream(self, app, broker, topic):
        headers = [b"a: b", b"a: \xff", b"a: b", b"no colon", "é: 1".encode()]
        for number, header in enumerate(headers):
            publish_raw(broker, f"{topic}.a", header, b'{"n": %d}' % number)
        broker.publish(topic, [Message("k0", b"1" * 5_000_000), *numbered([5])])
        app.apply(sources={"in": broker.source(topic) | LEDGER | {"start": "earliest"}})
        assert app.wait_for_items("Ledger", "k0", 6) == list(range(6))
        assert [it["reason"] for it in app.wait_for_dead_letters(1)] == ["EVENT_TOO_LARGE"]

    def test_unusable_streams_and_settings_are_reported(self, app, broker, topic):
        for retention in ("workqueue", "interest"):
            broker.create(retention, retention=retention)
        for text, section in {
            "workqueue retention": broker.source("workqueue"),
            "interest retention": broker.source("interest"),
            "does not exist": broker.source("missing"),
            "matches none": broker.source(topic, subject="other.>"),
            "must not contain": broker.source("a.b"),
            "only one of": broker.source(topic, token={"secret": "password"}),
            "`domain`": broker.source(topic, domain="missing"),
        }.items():
            assert text in failure(app, sources={"in": section | LEDGER})
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        mistyped = broker.source(topic, subject="other.>") | LEDGER
        assert "matches none" in failure(app, sources={"in": mistyped})

    def test_a_sink_rejects_what_nats_cannot_carry(self, app, broker, name):
        broker.create(name, max_msg_size=2000)
        app.add_connector(broker)
        app.apply(sinks={"out": broker.sink(name)})
        app.emit("out", "x" * 3000)
        app.emit("out", 1, metadata={"note": "a\r\nNats-Rollup: all"})
        app.emit("out", 2, key="a.> é")
        assert {it["reason"] for it in app.wait_for_dead_letters(2)} == {"EVENT_REJECTED"}
        assert [it.payload for it in eventually(lambda: broker.consume(name))] == [b"2"]
        assert broker.run(broker.streams.get_msg(name, 1)).subject == f"{name}.a%2E%3E%20é"


class TestCore(contract.Contract):
    @pytest.fixture(scope="class")
    @classmethod
    def broker(cls, tmp_path_factory):
        with contextlib.closing(CoreNats(tmp_path_factory.mktemp("nats"))) as broker:
            yield broker

    def publish_until(self, app, broker, topic, messages, fault):
        publishing = broker.start_publishing(topic, messages)
        first = json.loads(messages[0].payload)["n"]
        eventually(lambda: first in app.items("Ledger", messages[0].key))
        fault()
        publishing.result()

    def test_only_one_event_is_fetched_without_a_host(self, app, broker, topic):
        """The server keeps nothing, so Callboard must store the messages instead."""
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        app.host.kill()
        broker.publish(topic, numbered(range(30)))
        app.host.start()
        assert app.wait_for_items("Ledger", "k0", 30) == list(range(30))

    def test_a_reply_is_not_sent_to_a_system_subject(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        bucket = broker.run(broker.streams.create_key_value(bucket=topic))
        broker.run(bucket.put("a", b"kept"))
        broker.run(broker.client.publish(topic, b'{"n": 0}', f"$KV.{topic}.a", {"event-key": "k0"}))
        app.wait_for_items("Ledger", "k0")
        broker.publish(topic, numbered([1]))
        assert broker.run(bucket.get("a")).value == b"kept"

    def test_messages_beyond_the_buffer_are_counted(self, app, broker, topic):
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        app.node.freeze()
        publish_raw(broker, topic, b"a: b", b"x" * 1_000_000, 75)
        app.node.thaw()
        eventually(
            lambda: 0 < (it := app.status("in")["counts"])["missed"] == 75 - it["dead_letters"]
        )

    def test_a_bridge_joins_deployments_without_a_loop(self, app, broker, topic, tmp_path_factory):
        subject = f"{topic}.news"

        def received(side, count):
            return [it["payload"] for it in side.wait_for_items("Inbox", "reader", count + 1)[1:]]

        with contextlib.closing(Deployment(tmp_path_factory.mktemp("other"))) as other:
            other.start().add_connector(broker)
            app.add_connector(broker)
            for side in (app, other):
                side.http("default/Inbox/reader/record", b"null")
                side.apply(bridges={"news": {"channel": "news"} | broker.source(subject)})
            # The second round would arrive after any echo of the first.
            for number, sender in enumerate([app, other, None] * 2):
                if sender:
                    sender.run("publish", "news", "-d", str(number))
                else:
                    broker.run(broker.client.publish(subject, b"%d" % number))
                for side in (app, other):
                    assert received(side, number + 1) == list(range(number + 1))
            assert [int(it.payload) for it in broker.consume(topic)] == list(range(6))


def test_a_source_stays_within_the_limits_of_the_server(app, tmp_path):
    jetstream = {"store_dir": str(tmp_path / "js"), "limits": {"max_request_batch": 4}}
    with contextlib.closing(JetStream(tmp_path, jetstream=jetstream)) as broker:
        broker.create("s")
        broker.publish("s", numbered(range(10)))
        app.add_connector(broker)
        app.apply(sources={"in": broker.source("s") | LEDGER})
        assert app.wait_for_items("Ledger", "k0", 10) == list(range(10))


def new_nkey(prefix):
    return nkeys.from_seed(nkeys.encode_seed(secrets.token_bytes(32), prefix))


def jwt(issuer, subject, kind, **claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    body = {"iss": issuer.public_key.decode(), "sub": subject.public_key.decode(), "iat": 1}
    parts = [
        {"typ": "JWT", "alg": "ed25519-nkey"},
        body | {"nats": {"type": kind, "version": 2} | claims},
    ]
    text = b".".join(encode(json.dumps(part).encode()) for part in parts)
    return (text + b"." + encode(issuer.sign(text))).decode()


def with_token():
    token = secrets.token_hex(16)
    return {"authorization": {"token": token}}, "token", token


def with_nkey():
    user = new_nkey(nkeys.PREFIX_BYTE_USER)
    return (
        {"authorization": {"users": [{"nkey": user.public_key.decode()}]}},
        "nkey",
        user.seed.decode(),
    )


def with_credentials_file():
    prefixes = [nkeys.PREFIX_BYTE_OPERATOR, nkeys.PREFIX_BYTE_ACCOUNT, nkeys.PREFIX_BYTE_USER]
    operator, account, user = map(new_nkey, prefixes)
    limits = {"subs": -1, "data": -1, "payload": -1}
    accounts = {
        account.public_key.decode(): jwt(operator, account, "account", limits=limits | {"conn": -1})
    }
    config = {
        "authorization": None,
        "operator": jwt(operator, operator, "operator"),
        "resolver": "MEMORY",
        "resolver_preload": accounts,
    }
    parts = {
        "NATS USER JWT": jwt(account, user, "user", **limits),
        "USER NKEY SEED": user.seed.decode(),
    }
    blocks = (
        f"-----BEGIN {name}-----\r\n{text}\r\n------END {name}------\r\n"
        for name, text in parts.items()
    )
    return config, "credentials", "\r\n".join(blocks)


def assert_round_trip(app, section):
    app.apply(sources={"back": section | INBOX}, sinks={"out": section})
    app.emit("out", 7, key="k0")
    assert app.wait_for_items("Inbox", "k0")[0]["payload"] == 7


@pytest.mark.parametrize("method", [with_token, with_nkey, with_credentials_file])
def test_authentication(app, tmp_path, method):
    config, setting, secret = method()
    with contextlib.closing(CoreNats(tmp_path, jetstream=None, **config)) as broker:
        broker.secrets = {"right": secret, "wrong": method()[2]}
        app.add_connector(broker)
        broker.login = {"servers": broker.hosts, setting: {"secret": "wrong"}}
        assert "rejected the credentials" in failure(app, sinks={"bad": broker.sink("a")})
        assert_round_trip(app, broker.source("a", **{setting: {"secret": "right"}}))


@pytest.mark.parametrize("first", [False, True])
def test_mutual_tls(app, tmp_path, first):
    certificates = Certificates(tmp_path)
    tls = dict(zip(["ca_file", "cert_file", "key_file"], certificates.server, strict=True))
    tls |= {"verify": True, "handshake_first": first, "timeout": TIMEOUT}
    with contextlib.closing(CoreNats(tmp_path, tls=tls)) as broker:
        broker.secrets |= certificates.secrets
        broker.login["tls_first"] = first
        app.add_connector(broker)
        assert "certificate" in failure(app, sinks={"bad": broker.sink("a", tls=True)})
        assert_round_trip(app, broker.source("a", tls=MUTUAL_TLS))


def test_the_documented_permissions_suffice_and_a_denied_event_is_kept(app, tmp_path):
    with contextlib.closing(JetStream(tmp_path)) as broker:
        allowed = ["$JS.API.STREAM.INFO.s", "$JS.API.STREAM.MSG.GET.s", "own.>", "s.k0"]
        allowed += [f"$JS.API.CONSUMER.{it}.s.*" for it in ("CREATE", "DELETE", "MSG.NEXT")]
        user = {"user": "limited", "permissions": {"publish": allowed, "subscribe": ["own.>"]}}
        broker.config["authorization"]["users"].append(user | broker.secrets)
        broker.configure()
        restart(broker.service)
        broker.create("s")
        broker.login |= {"username": "limited", "inbox_prefix": "own"}
        app.add_connector(broker)
        assert_round_trip(app, broker.source("s", subject="s.k0"))

        denied = {"nats": broker.login | {"subject": "s.denied"}}
        app.try_apply(sinks={"core": denied}, sources={"in": denied | INBOX})
        wait_for_error(app, "in", "Permissions Violation for Subscription")
        app.emit("core", 8)
        wait_for_error(app, "core", "Permissions Violation for Publish")
        allowed.append("s.denied")
        broker.configure()
        restart(broker.service)
        eventually(lambda: b"8" in [it.payload for it in broker.consume("s")])
