"""Webhook sources and HTTP sinks, checked against the reference libraries of their formats."""

import base64
import contextlib
import gzip
import hmac
import json
import ssl
import time
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from http.client import HTTPSConnection

import pytest
from cloudevents.v1.conversion import to_binary, to_structured
from cloudevents.v1.http import CloudEvent, from_http
from standardwebhooks import Webhook

import contract
from contract import INBOX, LEDGER, TRACE_ID, numbered
from http_broker import Http, new_secret, signed
from http_certificates import MUTUAL_TLS, Certificates
from processes import OPENER, eventually, request
from services import free_port

PASSWORD = {"secret": "password"}
BATCH = {"content-type": "application/cloudevents-batch+json; charset=utf-8"}


@pytest.fixture
def broker(app, tmp_path_factory):
    with contextlib.closing(Http(tmp_path_factory.mktemp("http"), app)) as broker:
        broker.create("out")
        yield broker


def post(app, body, headers, source="in"):
    headers = {"content-type": "application/json", "event-key": source} | headers
    return request(f"{app.connectors[0].url}/webhooks/{source}", body, headers)[0]


def payloads(app, key, count):
    return [it["payload"] for it in app.wait_for_items("Inbox", key, count)]


class TestHttp(contract.Contract):
    def publish_until(self, app, broker, topic, messages, fault):
        with ThreadPoolExecutor() as pool:
            publishing = pool.submit(broker.publish, topic, messages)
            first = json.loads(messages[0].payload)["n"]
            eventually(lambda: first in app.items("Ledger", messages[0].key))
            fault()
            publishing.result()

    def test_wrong_credentials_are_reported_and_can_be_corrected(self, app, broker, topic):
        """Only a request shows that the secret is wrong."""
        (app.secrets / "password").write_text(new_secret())
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        assert broker.post(*numbered([0])) == 401
        (app.secrets / "password").write_text(broker.secrets["password"])
        broker.publish(topic, numbered([1]))
        assert app.wait_for_items("Ledger", "k0") == [1]

    def test_only_one_event_is_fetched_without_a_host(self, app, broker, topic):
        """Some senders never retry, so Callboard must store the events instead."""
        app.apply(sources={"in": broker.source(topic) | LEDGER})
        app.host.kill()
        assert {broker.post(it) for it in numbered(range(30))} == {202}
        app.host.start()
        assert app.wait_for_items("Ledger", "k0", 30) == list(range(30))


def test_standard_webhooks_with_rotation_and_replays(app, broker):
    old, new = broker.secrets["password"], broker.secrets.setdefault("new", new_secret())
    app.add_connector(broker)
    settings = {"key": [PASSWORD, {"secret": "new"}], "tolerance": "10m"}
    app.apply(sources={"in": {"webhook": {"standard_webhooks": settings}} | INBOX})
    now, first = datetime.now(UTC), signed(old, "a", b"1")
    for headers in [
        {},
        signed(new_secret(), "a", b"1"),
        signed(old, "a", b"2"),
        first | {"webhook-id": "b"},
        first | {"webhook-signature": "v1,"},
        *(signed(old, "a", b"1", now + timedelta(minutes=it)) for it in (-12, 12)),
    ]:
        assert post(app, b"1", headers) == 401, headers
    unsigned = {"ce-specversion": "1.0", "ce-id": "b", "ce-source": "s", "ce-type": "t"}
    assert {post(app, b"1", it) for it in (first, first, first | unsigned)} == {202}
    second = signed(new, "b", b"2", now - timedelta(minutes=7))
    second["webhook-signature"] = f"v1a,AAAA v1,AAAA {second['webhook-signature']}"
    assert post(app, b"2", second) == 202
    svix = {k.replace("webhook-", "svix-"): it for k, it in signed(new, "c", b"3").items()}
    assert post(app, b"3", svix) == 202
    assert payloads(app, "in", 3) == [1, 2, 3]


def test_a_sender_is_told_when_its_event_is_not_stored(app):
    app.add_connector()
    app.apply(sources={"in": {"webhook": {"unauthenticated": True}, "max_pending": 2} | INBOX})
    assert post(app, b"1", {}, "other") == 404
    assert post(app, b"1" * (5 << 20), {}) == 413
    app.run("connectors", "pause", "in")
    assert post(app, b"1", {}) == 503
    app.run("connectors", "resume", "in")
    app.host.kill()
    assert [post(app, it, {}) for it in (b"2", b"3", b"4")] == [202, 202, 503]
    app.host.start()
    eventually(lambda: post(app, b"5", {}) == 202)
    assert payloads(app, "in", 3) == [2, 3, 5]


def test_webhooks_are_served_over_https(app):
    certs = app.folder / "certs"
    app.run("certs", certs, "--host", "127.0.0.1")
    tls = ["--tls-cert", certs / "server.pem", "--tls-key", certs / "server.key"]
    address = app.add_connector(None, *tls).url.removeprefix("http://")
    app.apply(sources={"in": {"webhook": {"unauthenticated": True}} | INBOX})
    context = ssl.create_default_context(cafile=certs / "ca.pem")
    with contextlib.closing(HTTPSConnection(address, context=context)) as connection:
        connection.request("POST", "/webhooks/in", b"1", {"event-key": "a"})
        assert connection.getresponse().status == 202
    assert payloads(app, "a", 1) == [1]


def test_signatures_and_tokens_are_checked_and_not_passed_on(app, broker):
    body, now = b'{"id": "evt_1"}', int(time.time())

    def headers(secret, when=now):
        def mac(algorithm, prefix=b""):
            return hmac.digest(secret.encode(), prefix + body, algorithm)

        return {
            "github": {"X-Hub-Signature-256": f"sha256={mac('sha256').hex()}"},
            "shopify": {"X-Shopify-Hmac-Sha256": base64.b64encode(mac("sha256")).decode()},
            "sha1": {"Proof": mac("sha1").hex().upper()},
            "sha512": {"Proof": mac("sha512").hex()},
            "stripe": {
                "Stripe-Signature": f"t={when},v1=00,v1={mac('sha256', b'%d.' % when).hex()}"
            },
            "bearer": {"Authorization": f"bearer {secret}"},
        }

    key = {"key": PASSWORD}
    methods = {
        "github": {"hmac": key | {"header": "X-Hub-Signature-256", "prefix": "sha256="}},
        "shopify": {"hmac": key | {"header": "X-Shopify-Hmac-Sha256", "encoding": "base64"}},
        "sha1": {"hmac": key | {"header": "Proof", "algorithm": "sha1"}},
        "sha512": {"hmac": key | {"header": "Proof", "algorithm": "sha512"}},
        "stripe": {"stripe": key},
        "bearer": {"bearer_token": PASSWORD},
    }
    app.add_connector(broker)
    app.apply(sources={name: {"webhook": it} | INBOX for name, it in methods.items()})
    secret = broker.secrets["password"]
    for name, valid in headers(secret).items():
        assert {post(app, body, it, name) for it in ({}, headers("wrong")[name])} == {401}
        private = valid | {"Cookie": "a=b", "X-Hub-Signature": "sha1=00", "X-Api-Key": "private"}
        assert post(app, body, private | {"X-Author": "ada"}, name) == 202
        metadata = app.wait_for_items("Inbox", name)[0]["metadata"]
        assert metadata["x-author"] == "ada"
        assert not set(private.values()) & set(metadata.values())
    assert app.items("Inbox", "stripe")[0]["metadata"]["event-id"] == "evt_1"
    assert post(app, body, headers(secret, now - 400)["stripe"], "stripe") == 401


def test_cloudevents_arrive_alike_in_all_modes(app, broker):
    def event(event_id, data, **attributes):
        common = {"id": event_id, "source": "/shop", "type": "order.paid", "subject": "k0"}
        trace = {"traceparent": f"00-{TRACE_ID}-b7ad6b7169203331-01"}
        return CloudEvent(common | trace | {"time": "2026-01-01T02:00:00+02:00"} | attributes, data)

    def batch(*events):
        return b"[%b]" % b",".join(to_structured(it)[1] for it in events)

    app.add_connector(broker)
    app.apply(sources={"in": {"webhook": {"unauthenticated": True}} | INBOX})
    first, second = event("1", {"n": 2**70 + 1}), event("1", ["é"], source="/other")
    for headers, body in [to_structured(first), to_binary(first), to_binary(second)]:
        assert post(app, body, headers | {"ce-note": "%C3%A9%20%25"}) == 202
    for invalid in [b"{}", b"[", batch(event("9", 9), event("", 9)), batch(*[first] * 1001)]:
        assert post(app, invalid, BATCH) == 400
    assert post(app, b"[]", BATCH) == 202
    encoded = event("2", b"[3]", datacontenttype="application/json")
    assert post(app, batch(second, encoded, event("3", "4", partitionkey="k1")), BATCH) == 202
    assert payloads(app, "k0", 3) == [first.data, second.data, [3]]
    assert payloads(app, "k1", 1) == ["4"]
    metadata = [it["metadata"] for it in app.items("Inbox", "k0")]
    assert all(it["ce-type"] == "order.paid" and TRACE_ID in it["traceparent"] for it in metadata)
    assert all(it["event-time"] == "1767225600000" for it in metadata)
    assert metadata[1]["ce-note"] == "é %"


def test_responses_tell_the_sender_what_to_do(app, broker):
    url = f"{app.add_connector(broker).url}/webhooks/in"
    app.apply(sources={"in": {"webhook": {"unauthenticated": True}} | INBOX})
    options = urllib.request.Request(
        url, None, {"WebHook-Request-Origin": "shop"}, method="OPTIONS"
    )
    with OPENER.open(options) as response:
        assert response.headers["WebHook-Allowed-Origin"] == "shop"
    assert request(url)[0] == 405
    assert post(app, b"1", {}, "missing") == 404
    assert post(app, b"1", {"content-encoding": "br"}) == 415
    assert post(app, b"1", {"content-encoding": "gzip"}) == 400
    assert post(app, gzip.compress(b" " * (5 << 20)), {"content-encoding": "gzip"}) == 413
    assert request(url, b"1", {"event-key": "a"}) == (202, b"")
    assert post(app, b"1", {"note": "x" * 20_000}) == 431
    app.run("connectors", "pause", "in")
    assert post(app, b"1", {}) == 503


def test_forms_and_gzip_arrive_as_json_with_the_listed_headers(app, broker):
    app.add_connector(broker)
    source = {"webhook": {"hmac": {"key": PASSWORD, "header": "Proof"}}} | INBOX
    assert "`headers`" in app.try_apply(sources={"in": source | {"id": {"header": "Token"}}}).stderr
    app.apply(sources={"in": source | {"headers": ["X-Shop-*", "Token"]}})
    form, packed = {"content-type": "application/x-www-form-urlencoded"}, gzip.compress(b"[1]")
    wrapped = urllib.parse.urlencode({"payload": '{"a": "é +"}'}).encode()
    for body, covered, headers in [
        (wrapped, wrapped, form),
        (b"a=0042&b=1&b=x+y", b"a=0042&b=1&b=x+y", form),
        (packed, packed, {"content-encoding": "gzip"}),
        (packed, b"[1]", {"content-encoding": "gzip"}),
    ]:
        proof = hmac.digest(broker.secrets["password"].encode(), covered, "sha256").hex()
        headers = headers | {"X-Shop-Id": "1", "Token": "2", "Other": "3"}
        assert post(app, body, headers | {"Proof": "00"}) == 401
        assert post(app, body, headers | {"Proof": proof}) == 202
    assert payloads(app, "in", 4) == [{"a": "é +"}, {"a": "0042", "b": ["1", "x y"]}, [1], [1]]
    metadata = app.items("Inbox", "in")[0]["metadata"]
    assert [metadata.get(it) for it in ("x-shop-id", "token", "other")] == ["1", "2", None]


def test_a_padded_key_is_encoded_instead_of_rejected(app, broker):
    app.add_connector(broker)
    app.apply(sinks={"out": broker.sink("out")})
    app.emit("out", 1, key="C-17  ")
    [message] = eventually(lambda: broker.consume("out"))
    assert (message.key, message.headers["event-key-encoding"]) == ("C-17%20%20", "percent")


def test_unsafe_definitions_are_refused(app, broker):
    app.add_connector(broker)
    for section in [
        {},
        {"unauthenticated": False},
        {"unauthenticated": True, "bearer_token": PASSWORD},
    ]:
        assert "exactly one" in app.try_apply(sources={"in": {"webhook": section} | INBOX}).stderr
    for text, settings in {
        "must not contain a secret": {"headers": {"Authorization": "Basic abc"}},
        "is not allowed": {"url": f"http://127.0.0.1:{free_port()}/"},
        "https://": {"tls": True},
    }.items():
        assert text in app.try_apply(sinks={"out": broker.sink("out", **settings)}).stderr


def test_a_sink_signs_cloudevents_and_ignores_proxies(app, broker):
    broker.secrets |= {"url": f"http://{broker.hosts[0]}/confidential/out", "token": "first"}
    connector = app.add_connector(broker, env={"http_proxy": f"http://127.0.0.1:{free_port()}"})
    sink = broker.sink(
        "out",
        url={"secret": "url"},
        bearer_token={"secret": "token"},
        headers={"X-Api-Key": {"secret": "token"}},
        cloudevents={"source": "/shop", "type": "paid"},
    )
    app.apply(sinks={"out": sink})
    app.emit("out", {"n": "é"}, key="é 1", metadata={"x-api-key": "forged", "ce-id": "forged"})
    [message] = eventually(lambda: broker.consume("out"))
    assert Webhook(broker.secrets["password"]).verify(message.payload, message.headers) == {
        "n": "é"
    }
    event = from_http(message.headers, message.payload)
    assert (event["id"], event["source"], event["type"]) == (message.id, "/shop", "paid")
    assert (message.key, event["partitionkey"]) == ("é 1", "%C3%A9%201")
    assert (message.headers["authorization"], message.headers["x-api-key"]) == (
        "Bearer first",
        "first",
    )

    (app.secrets / "token").write_text("second")
    app.emit("out", 1, metadata={"respond": " ".join(["401"] * 100)})
    eventually(lambda: broker.requests("out")[-1]["headers"]["authorization"] == "Bearer second")
    broker.service.kill()
    app.emit("out", 2, key="other")
    eventually(lambda: "refused" in json.dumps(app.status("out")))
    assert "confidential" not in json.dumps(app.status("out")) + connector.log()


def test_a_sink_retries_or_rejects_by_status(app, broker):
    broker.create("moved")
    app.add_connector(broker)
    app.apply(sinks={"out": broker.sink("out", timeout="5s", reject_statuses=[501])})
    retried = {"0", "307", "401", "403", "404", "408", "409", "429", "500", "503"}
    for status in [*retried, "400", "422", "501"]:
        metadata = {"respond": status, "respond-location": "/moved", "respond-retry-after": "4"}
        app.emit("out", 1, key=status, metadata=metadata)
    for metadata in ({"host": "other"}, {"note": "a\r\nb: c"}):
        app.emit("out", 1, metadata=metadata)

    def accepted():
        return {it["headers"]["event-key"] for it in broker.requests("out") if it["status"] == 200}

    eventually(lambda: accepted() == retried)
    assert [it["reason"] for it in app.wait_for_dead_letters(5)] == ["EVENT_REJECTED"] * 5
    times = [it["time"] for it in broker.requests("out") if it["headers"]["event-key"] == "429"]
    assert times[1] - times[0] >= 3.9
    assert broker.requests("moved") == []


def test_a_sink_uses_mutual_tls(app, tmp_path):
    certificates = Certificates(tmp_path)
    with contextlib.closing(Http(tmp_path, tls=certificates.server)) as broker:
        broker.create("out")
        broker.secrets |= certificates.secrets
        app.add_connector(broker)
        url = f"https://{broker.hosts[0]}/out"
        assert "certificate" in app.try_apply(sinks={"bad": broker.sink("out", url=url)}).stderr
        app.apply(sinks={"out": broker.sink("out", url=url, tls=MUTUAL_TLS)})
        app.emit("out", 7)
        assert [it.payload for it in eventually(lambda: broker.consume("out"))] == [b"7"]


def test_events_start_and_signal_a_run(app, broker):
    app.add_connector(broker)
    order = broker.source("in") | {"type": "order"}
    app.apply(sources={"in": order | {"action": "start"}, "pay": order | {"action": "signal.paid"}})

    def send(source, event_id, body):
        headers = signed(broker.secrets["password"], event_id, body) | {"event-key": "o1"}
        assert post(app, body, headers, source) == 202

    send("in", "a", b'"tea"')
    eventually(lambda: app.http("default/order/o1/status")[0] == 200)
    send("in", "b", b'"tea"')
    send("pay", "c", b"5")
    assert app.http("default/order/o1/result") == (200, ["tea", 5])
    assert app.dead_letters() == []
