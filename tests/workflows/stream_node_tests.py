"""Resumable streams under faults, at their limits, and with access rules."""

import json
import socket
import sys
from pathlib import Path

import pytest

from deployment import ENCRYPTED, SECURED, CallError, Deployment, open_url
from processes import eventually, kill_tree
from stream_reader import StreamReader

POET = Path(__file__).with_name("poet.py")


@pytest.fixture
def site(tmp_path):
    with Deployment(tmp_path) as deployment:
        yield deployment


def start(site, count=1, **settings):
    client = site.start(count, **settings)
    site.run_host(POET)
    return client


def follow(site, key, node=0):
    reader = StreamReader(site.nodes[node].address, f"Reply/{key}", site.client.token)
    return site.enter_context(reader)


def numbered(count, size):
    return [str(number).rjust(size, "x") for number in range(count)]


def test_a_reader_resumes_after_the_node_was_killed(site):
    client = start(site, **ENCRYPTED)
    gate = site.folder / "gate"
    reader = follow(site, "r")
    client.call("answer/the-secret-greeting/start", key="r", gate=str(gate))
    reader.until(lambda: len(reader.values) == 2)
    site.restart(site.nodes[0])
    gate.touch()
    expected = ("ended", ["the-secret-greeting", "before", "after"])
    assert reader.finish() == follow(site, "r").finish() == expected
    assert not any(b'"before"' in it.read_bytes() for it in site.nodes[0].data.glob("store.db*"))


def test_readers_on_every_node_lose_nothing_while_each_node_restarts(site):
    site.use_database("postgres")
    client = start(site, 3)
    readers = [follow(site, "r", node) for node in range(3)]
    for count, node in enumerate(site.nodes, 1):
        client.call(f"Poet/p{count}/write", key="r", count=100, size=500, end=False)
        for reader in readers:
            reader.until(lambda reader=reader, count=count: len(reader.values) >= count * 100)
        site.restart(node)
    client.call("Poet/p/write", key="r", count=0)
    for reader in readers:
        assert reader.finish() == ("ended", numbered(100, 500) * 3)


def test_two_runs_with_the_same_step_name_keep_their_values(site):
    client = start(site)
    for run in "ab":
        client.call(f"answer/{run}/start", key="chat")
        client.call(f"answer/{run}/result")
    client.call("Reply/chat/stop")
    assert follow(site, "chat").finish() == ("stopped", ["a", "b"])


def test_a_run_that_fails_again_after_a_retry_fails_its_stream_again(site):
    client = start(site)
    client.send("/refuse/r/start", "r")
    assert follow(site, "r").finish() == ("failed", ["no"])
    first = client.call("Reply/r/read")["position"]
    eventually(lambda: client.call("refuse/r/status")["status"] == "failed")
    client.run("workflows", "retry", "refuse/r")
    eventually(lambda: client.call("Reply/r/read")["position"] > first)
    assert follow(site, "r").finish() == ("failed", ["no"])


def test_a_reader_that_never_reads_delays_nobody(site):
    client = start(site)
    host, port = client.addresses[0].split(":")
    stalled = site.enter_context(socket.socket())
    stalled.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1_024)
    stalled.connect((host, int(port)))
    head = "GET /v1/default/Reply/r/read HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream"
    stalled.sendall(f"{head}\r\n\r\n".encode())
    assert stalled.recv(12) == b"HTTP/1.1 200"
    client.call("Poet/p/write", key="r", count=300, size=50_000)
    assert follow(site, "r").finish() == ("ended", numbered(300, 50_000))


def test_a_stream_keeps_its_values_when_a_write_exceeds_a_limit(site):
    client = start(site)
    with pytest.raises(CallError, match=r"PAYLOAD_TOO_LARGE.*the size of the stream"):
        client.call("Poet/p/write", key="long", count=200, size=100_000)
    client.call("Reply/long/stop")
    assert follow(site, "long").finish() == ("stopped", numbered(167, 100_000))
    with pytest.raises(CallError, match="PAYLOAD_TOO_LARGE"):
        client.call("Poet/p/write", key="wide", count=1, size=140_000)


def test_users_follow_only_their_own_streams_and_nobody_forges_values(site):
    admin = start(site, **SECURED)
    ann = admin.create_user("ann", "caller", "--on", "Reply/ann:*")
    for key in ("ann:1", "bob:1"):
        admin.call("Poet/p/write", key=key, count=1, end=False)
    assert next(ann.stream("Reply/ann:1/read"))["events"][0]["values"] == ["0"]
    with pytest.raises(CallError, match="PERMISSION_DENIED"):
        next(ann.stream("Reply/bob:1/read"))
    with pytest.raises(CallError, match="PERMISSION_DENIED"):
        ann.call("Reply/bob:1/stop")
    for caller in (ann, admin):
        with pytest.raises(CallError, match="internal"):
            caller.call("Reply/ann:1/write", part="p", writer="w", sequence=0, values=["forged"])
        with pytest.raises(CallError, match="internal"):
            caller.call("Reply/ann:1/end")
    ann.call("Reply/ann:1/stop")
    assert follow(site, "ann:1").finish() == ("stopped", ["0"])


def test_a_purge_deletes_the_values_and_tells_the_readers(site):
    client = start(site)
    client.call("Poet/p/write", key="r", count=2, end=False)
    reader = follow(site, "r")
    reader.until(lambda: len(reader.values) == 2)
    client.run("purge", "--type", "Reply", "--key", "r", "--yes")
    assert reader.finish()[0] == "expired"
    assert follow(site, "r").finish() == ("expired", [])


def test_an_event_source_stops_reconnecting_after_the_end_and_needs_no_host(site):
    client = site.start()
    host = site.run_host(POET)
    client.call("Poet/p/write", key="r", count=1)
    kill_tree(host)
    site.restart(site.nodes[0])
    reader = follow(site, "r")
    assert reader.finish() == ("ended", ["0"])
    assert reader.next_event()["event"] == "end"
    with open_url(f"http://{reader.address}{reader.path}", None, reader.headers) as response:
        assert response.status == 204


@pytest.mark.parametrize("query", ["after=-1", "after=x", "after=99", "from=1", "wait=soon"])
def test_a_bad_position_is_refused(site, query):
    client = start(site)
    with pytest.raises(CallError, match="INVALID_ARGUMENT"):
        client.send(f"/Reply/r/read?{query}", None)


def test_an_import_keeps_a_stream_unless_it_has_expired_since_its_export(site):
    client = start(site)
    client.call("Poet/p/write", key="r", count=2)
    follow(site, "r").finish()
    file = site.folder / "export.jsonl"
    client.run("export", file, "--type", "Reply")
    lines = [json.loads(line) for line in file.read_text().splitlines()]
    for key, age_ms in [("new", 0), ("old", 2 * 86_400_000)]:
        lines[0]["state"]["expiresAt"] -= age_ms
        file.write_text("\n".join(json.dumps(line | {"key": key}) for line in lines))
        client.run("import", file)
    assert follow(site, "new").finish() == ("ended", ["0", "1"])
    eventually(lambda: client.call("Reply/old/read")["status"] == "expired")
    assert client.call("Reply/old/read")["events"] == []


def test_types_check_accepts_a_host_with_a_stream_type(site):
    client = start(site)
    client.call("Poet/p/write", key="r", count=1)
    result = client.attempt("types", "check", "Poet", "--", sys.executable, POET)
    assert result.returncode == 0, result.stdout + result.stderr
