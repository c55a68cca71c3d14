"""Endpoints that misbehave, and settings that are wrong."""

import gzip
import ssl
import threading

import pytest

from endpoint import Endpoint, add, response
from processes import TIMEOUT, Proxy, eventually, request, run

SECRET = "a-secret-of-sixteen-bytes"
CHANGE = b'{"state": 99, "tells": [{"type": "T", "key": "k", "action": "add", "argument": 9}]}'
GZIP = "Content-Encoding: gzip\r\n"
FAULTS = {
    "closed the connection": ("ENDPOINT_UNAVAILABLE", response(CHANGE, length=500)),
    "503": ("ENDPOINT_UNAVAILABLE", response(CHANGE, "503 Service Unavailable")),
    "path": ("ENDPOINT_MISCONFIGURED", response(CHANGE, "404 Not Found")),
    "HTTP/1.1": ("ENDPOINT_MISCONFIGURED", b"SSH-2.0\r\n"),
    "500": ("ENDPOINT_BAD_RESPONSE", response(CHANGE, "500 Internal Server Error")),
    "HTML": ("ENDPOINT_BAD_RESPONSE", response(b"\n<!doctype html><title>Sign in</title>")),
    "empty body": ("ENDPOINT_BAD_RESPONSE", response(b"")),
    "more than 16777216 bytes": ("ENDPOINT_BAD_RESPONSE", response(CHANGE + b" " * (16 << 20))),
    "expands to more than 16777216 bytes": (
        "ENDPOINT_BAD_RESPONSE",
        response(gzip.compress(CHANGE + b" " * (16 << 20)), headers=GZIP),
    ),
    "not valid gzip": ("ENDPOINT_BAD_RESPONSE", response(gzip.compress(CHANGE)[:-4], headers=GZIP)),
    'Encoding "br"': (
        "ENDPOINT_BAD_RESPONSE",
        response(CHANGE, headers="Content-Encoding: br\r\n"),
    ),
    "tags: invalid type": ("ENDPOINT_BAD_RESPONSE", {"state": 99, "tags": ["a"]}),
    "tells: invalid type": ("ENDPOINT_BAD_RESPONSE", {"state": 99, "tells": {"type": "T"}}),
    "EOF": ("ENDPOINT_BAD_RESPONSE", response(CHANGE[:-1])),
    "`tell`": ("ENDPOINT_BAD_RESPONSE", {"state": 99, "tell": []}),
    "JSON object": ("ENDPOINT_BAD_RESPONSE", response(b"[99]")),
    "timers[0].delay_ms": ("ENDPOINT_BAD_RESPONSE", {"timers": [{"name": "t", "delay_ms": 0.5}]}),
    "error.code": ("ENDPOINT_BAD_RESPONSE", {"error": {"code": 404}}),
}


@pytest.mark.parametrize("cause", FAULTS)
def test_a_bad_response_is_named_and_changes_nothing(node, endpoint, start_proxy, cause):
    expected, result = FAULTS[cause]
    endpoint.actions["bad"] = lambda _: result
    proxy = start_proxy().ready()
    node.call("T/k/add", 1)
    reason, message = node.fail("T/k/bad")
    assert reason == expected
    assert endpoint.url in message and cause in message
    eventually(lambda: cause in proxy.log())
    assert node.call("T/k/add", 1) == 2


def test_a_redirect_is_not_followed(node, endpoint, start_proxy):
    other = Endpoint()
    endpoint.actions["add"] = lambda _: response(b"", "307 Moved", f"Location: {other.url}\r\n")
    start_proxy().ready()
    reason, message = node.fail("T/k/add", 1)
    other.stop()
    assert reason == "ENDPOINT_MISCONFIGURED"
    assert f"{endpoint.url} redirected" in message and other.url in message
    assert other.connections == []


def test_a_slow_turn_times_out_and_can_be_retried(node, endpoint, start_proxy):
    release = threading.Event()
    key = {"Idempotency-Key": "once"}
    endpoint.actions["slow"] = lambda turn: release.wait(TIMEOUT) and add(turn)
    endpoint.settings["turn_timeout_ms"] = 5000
    start_proxy().ready()
    reason, message = node.fail("T/k/slow", 1, headers=key)
    release.set()
    assert reason == "DEADLINE_EXCEEDED"
    assert f"{endpoint.url} did not respond within" in message
    assert node.call("T/k/slow", 1, headers=key) == 1


def test_a_lost_connection_costs_no_call(node, endpoint, start_proxy):
    faults = [b""]
    endpoint.actions["add"] = lambda turn: faults.pop() if faults else add(turn)
    start_proxy().ready()
    assert node.call("T/k/add", 1) == 1


def test_calls_wait_while_the_endpoint_is_down(node, endpoint, start_proxy):
    endpoint.settings["actions"] = [{"name": "add", "retry": {"attempts_max": 1}}]
    proxy = start_proxy().ready()
    node.call("T/k/add", 1)
    endpoint.stop()
    reason, message = node.fail("T/k/add", 100)
    assert reason == "ENDPOINT_UNAVAILABLE"
    assert f"{endpoint.url} cannot be reached: Connection refused" in message
    assert "Connection refused" in eventually(proxy.problem)
    eventually(lambda: not node.run("hosts", "list", "-o", "jsonl"))
    node.call("T/k/add", 10, headers={"Prefer": "respond-async"})
    endpoint.start()
    assert node.call("T/k/add", 0) == 11


def test_a_one_way_call_waits_until_the_state_is_readable(node, endpoint, start_proxy):
    errors = [{"error": {"reason": "STATE_UNREADABLE"}}]
    endpoint.actions["add"] = lambda turn: errors.pop() if errors else add(turn)
    start_proxy().ready()
    node.call("T/k/add", 1, headers={"Prefer": "respond-async"})
    eventually(lambda: node.state("T/k") == 1)


def test_a_wrong_signature_is_named(node, endpoint, start_proxy):
    endpoint.secret = SECRET
    wrong = start_proxy(env={"CALLBOARD_ENDPOINT_SECRET": SECRET.upper()})
    eventually(lambda: f"{endpoint.url} rejected the request's signature" in wrong.problem())
    rotating = f'"{SECRET.upper()},{SECRET}"\r\n'
    proxy = start_proxy(env={"CALLBOARD_ENDPOINT_SECRET": rotating}).ready()
    assert node.call("T/k/add", 1) == 1
    endpoint.secret = SECRET.title()
    assert "CALLBOARD_ENDPOINT_SECRET" in node.fail("T/k/add", 1)[1]
    assert node.state("T/k") == 1
    assert SECRET not in proxy.log()


def test_an_https_endpoint_is_verified(node, endpoint, start_proxy, tmp_path):
    certs = tmp_path / "certs"
    assert run("certs", certs).returncode == 0
    endpoint.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    endpoint.tls.load_cert_chain(certs / "server.pem", certs / "server.key")
    endpoint.url = endpoint.url.replace("http:", "https:")
    untrusting = start_proxy()
    eventually(lambda: "UnknownIssuer" in untrusting.problem())
    start_proxy("--endpoint-ca", certs / "ca.pem").ready()
    assert node.call("T/k/add", 1) == 1


def test_a_misspelt_setting_in_the_manifest_is_named(endpoint, start_proxy):
    endpoint.settings["durabilty"] = "volatile"
    proxy = start_proxy()
    eventually(lambda: "`durabilty`" in proxy.problem() and "`durabilty`" in proxy.log())


def test_rejected_types_end_the_proxy(node, endpoint):
    endpoint.settings["timers"] = [{"action": "missing", "interval_ms": 1000}]
    with Proxy(node, endpoint.url) as proxy:
        assert proxy.process.wait(TIMEOUT) != 0
        assert "a timer uses the action missing" in proxy.log()


def test_an_endpoint_with_a_host_name_needs_a_secret(node, endpoint):
    result = run(
        "--server", node.address, "proxy", endpoint.url.replace("127.0.0.1", "actors.localhost")
    )
    assert result.returncode == 2
    assert "CALLBOARD_ENDPOINT_SECRET" in result.stderr


def test_the_proxy_listens_on_loopback_and_refuses_web_pages(start_proxy):
    proxy = start_proxy()
    assert proxy.address.startswith("127.0.0.1:")
    assert request(f"http://{proxy.address}/health")[0] == 200
    assert request(f"http://{proxy.address}/health", headers={"Origin": "null"})[0] == 403
