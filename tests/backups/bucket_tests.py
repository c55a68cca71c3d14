"""Continuous backups on a real S3 server, with crashes and outages. ROUNDS=100 is a long run."""

import os
import random
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from deployment import ENCRYPTED
from ledger import Load
from processes import CALLBOARD, TIMEOUT, eventually, kill_tree


@pytest.mark.parametrize("waits", [False, True], ids=["default", "waiting"])
def test_each_restore_is_a_prefix_of_the_acknowledged_commits(app, s3, waits):
    settings = {"BACKUP__WAIT_FOR_UPLOAD": "true", **ENCRYPTED} if waits else {}
    client = app.begin(s3.url(uuid.uuid4().hex), **settings)
    earlier, losses, calls = {}, [], 0
    for _ in range(int(os.environ.get("ROUNDS", "5"))):
        app.uploaded()
        with Load(client.addresses) as load:
            load.advance(random.randrange(10, 80))
            app.node.process.kill()
            killed_at = time.monotonic()
        app.lose_disk()
        app.launch(app.node)
        lost = load.check_prefix(client)
        assert not (waits and lost)
        losses.append(killed_at - min(lost, default=killed_at))
        calls += sum(map(len, load.acknowledged.values()))
        states = client.states("Ledger")
        assert earlier.items() <= states.items()
        earlier = states
    assert earlier
    print(f"RESULT: {len(losses)} rounds, {calls} calls, largest loss {max(losses):.3f} s")


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("down", "is not available"),
        ("full", "507"),
        ("credentials", "refuses the credentials"),
        ("lost responses", "is not available"),
    ],
)
def test_an_outage_is_reported_and_the_backup_resumes(app, bucket, fault, cause):
    client = app.begin(bucket.url)
    app.uploaded()
    bucket.fault = fault
    with Load(client.addresses) as load:
        assert cause in eventually(lambda: app.problem("BACKUP_FAILING"))
        load.advance()
        eventually(lambda: app.metric("backup_age_seconds") > 2)
        assert app.health()["ready"]
        load.check_complete(client)
    bucket.fault = None
    app.uploaded()
    eventually(lambda: not app.problem("BACKUP_FAILING"))
    app.lose_disk()
    app.launch(app.node)
    assert load.check_prefix(client) == []


def test_a_slow_bucket_still_gets_restore_points_and_a_new_base(app, bucket):
    client = app.begin(bucket.url)
    before = app.uploaded()
    bucket.fault = "slow"
    with Load(client.addresses) as load:
        eventually(lambda: app.health()["backup"]["latest"] > before)
        app.command("backup", "--upload")
        app.lose_disk()
    bucket.fault = None
    app.launch(app.node)
    assert len(load.check_prefix(client)) < sum(map(len, load.acknowledged.values()))


def test_the_spool_is_bounded_and_its_gap_is_not_hidden(app, bucket):
    client = app.begin(bucket.url, BACKUP__SPOOL="20MB")
    app.note(text="before")
    bucket.fault = "down"
    states = {f"k{n}": {"text": os.urandom(100_000).hex()} for n in range(250)}
    app.load("Note", states)
    eventually(lambda: app.metric("backup_spool_bytes") >= 20e6)
    full_at = app.metric("backup_age_seconds")
    eventually(lambda: app.metric("backup_age_seconds") > full_at + 7)
    in_gap = datetime.now(UTC).isoformat()
    assert "lacks the changes" in eventually(lambda: app.problem("BACKUP_OVERDUE"))
    assert app.metric("backup_spool_bytes") < 21e6
    bucket.fault = None
    app.uploaded()
    assert "no restore point" in app.error("backup", "verify", "--at", in_gap)
    app.lose_disk()
    app.launch(app.node)
    assert client.states("Note") == states | {"a": {"text": "before"}}


def test_a_node_with_data_starts_during_an_outage_and_an_empty_one_waits(app, bucket):
    client = app.begin(bucket.url)
    app.stop_node()
    bucket.fault = "down"
    app.launch(app.node)
    client.call("Note/a/set", text="during the outage")
    assert "cannot look for a backup" in app.refusal(app.new_node())
    in_gap = datetime.now(UTC).isoformat()
    kill_tree(app.node.process)
    bucket.fault = None
    app.launch(app.node)
    assert app.past(app.uploaded()) == {"text": "during the outage"}
    assert "no restore point" in app.error("backup", "verify", "--at", in_gap)


def test_a_wrong_url_does_not_make_a_node_start_empty(app, bucket):
    node = app.new_node()
    app.settings["BACKUP__URL"] = bucket.url.replace("?", "_?virtual_hosted_style_request=true&")
    assert "s3://backups/" in app.refusal(node)
    assert not (node.data / "store.db").exists()


def test_an_idle_node_uploads_nothing(app, bucket):
    app.begin(bucket.url)
    app.note(text="one")

    def after_checks(count):
        goal = bucket.count("HEAD") + 3 * count
        eventually(lambda: bucket.count("HEAD") >= goal)
        return bucket.count("PUT")

    assert after_checks(2) == after_checks(3)


def test_replies_wait_for_the_bucket_only_if_asked_to(app, bucket):
    client = app.begin(bucket.url, BACKUP__WAIT_FOR_UPLOAD="true")
    client.call("Note/a/set", text="one")
    bucket.fault = "down"
    with ThreadPoolExecutor() as pool:
        call = pool.submit(client.call, "Note/a/set", text="two")
        eventually(lambda: "wait_for_upload" in app.problem("DATABASE_UNAVAILABLE"))
        assert not call.done()
        bucket.fault = None
        call.result()
    app.lose_disk()
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "two"}}


def test_a_restored_node_fences_a_busy_one_and_has_all_of_its_replies(app, bucket):
    client = app.begin(bucket.url, BACKUP__WAIT_FOR_UPLOAD="true")
    successor = app.new_node()
    with Load(client.addresses) as load:
        load.advance()
        app.launch(successor)
        assert app.node.process.wait(TIMEOUT) != 0
    kill_tree(successor.process)
    app.node.data = successor.data
    app.launch(app.node)
    assert load.check_prefix(client) == []


def test_a_bucket_without_conditional_writes_is_refused(app, bucket):
    bucket.fault = "unconditional"
    app.start(BACKUP__URL=bucket.url)
    assert "conditional writes" in eventually(lambda: app.problem("BACKUP_FAILING"))


def test_kills_during_an_upload_and_during_restores(app, bucket):
    client = app.begin(bucket.url)
    early = app.note(text="early")
    with bucket.holding(f"PUT /backups/{bucket.prefix}/log".encode()) as held:
        client.call("Note/a/set", text="late")
        held()
        kill_tree(app.node.process)
    app.launch(app.node)
    app.uploaded()
    app.lose_disk()

    for request in ("GET /backups/{}/log/000000000/000000000003", "PUT /backups/{}/log"):
        with bucket.holding(request.format(bucket.prefix).encode()) as held:
            app.spawn_node(app.node)
            held()
            kill_tree(app.node.process)
        assert (app.node.data / "store.db").exists()
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "late"}}

    app.lose_disk()
    restore = ["restore", bucket.url, "--at", early, "--data", app.node.data]
    with bucket.holding(b"/000000000003") as held:
        command = app.spawn(CALLBOARD, *restore)
        held()
        kill_tree(command)
    assert "was interrupted" in app.refusal(app.node)
    app.command(*restore)
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "early"}}


def test_a_time_that_the_clock_showed_twice_is_never_guessed(app, bucket, monkeypatch):
    offset = app.folder / "offset"
    offset.write_text("+0")
    with monkeypatch.context() as patch:
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        patch.setenv("LD_PRELOAD", str(library))
        patch.setenv("FAKETIME_TIMESTAMP_FILE", str(offset))
        patch.setenv("FAKETIME_NO_CACHE", "1")
        patch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        client = app.start(BACKUP__URL=bucket.url)
    app.host(Note={})
    first = app.note(text="first")
    offset.with_suffix(".new").write_text("-120")
    offset.with_suffix(".new").replace(offset)
    second = app.note(text="second")
    assert datetime.fromisoformat(second) < datetime.fromisoformat(first) - timedelta(seconds=30)

    assert [it["period"] for it in app.command("backup", "list")["items"]] == [1, 2]
    assert "--period" in app.error("backup", "verify", "--at", first)
    assert app.past(first, "--period", "1") == {"text": "first"}
    assert app.past(second) == {"text": "second"}
    # After SIGKILL, libfaketime would leave its shared memory behind.
    app.stop_node()
    app.lose_disk()
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "second"}}
