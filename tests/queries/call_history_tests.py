"""The records of an actor's turns."""

import contextlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import ENCRYPTED, SECURED, CallError
from processes import eventually

PAYLOADS = {"call_history": {"payloads": True}}


def calls(client, actor, limit=1000):
    """Returns all records, oldest first."""
    page = client.send(f"/{actor}/:calls?limit={limit}", None)
    found = page["calls"]
    while page["more"]:
        page = client.send(f"/{actor}/:calls?limit={limit}&before={found[-1]['revision']}", None)
        found += page["calls"]
    return found[::-1]


def stored_packs(app):
    store = f"file:{app.nodes[0].data}/store.db?mode=ro"
    with contextlib.closing(sqlite3.connect(store, uri=True)) as database:
        return database.execute("SELECT COUNT(*) FROM log_entry").fetchone()[0]


@pytest.mark.parametrize("database", ["sqlite", "postgres", "mariadb"])
def test_every_acknowledged_turn_has_one_record_although_the_node_is_killed(app, database):
    if database != "sqlite":
        app.use_database(database)
    client = app.start()
    app.host(Account=PAYLOADS)
    with ThreadPoolExecutor(8) as pool:
        writes = [pool.submit(client.call, "Account/a/write", n=n) for n in range(300)]
        writes[100].result()
        app.restart(app.nodes[0])
        assert [it.result() for it in writes] == [None] * 300
    records = calls(client, "Account/a")
    assert sorted(it["argument"]["n"] for it in records) == list(range(300))
    assert records[-1]["argument"]["n"] == client.states("Account")["a"]["n"]
    assert calls(client, "Account/a", limit=7) == records


def test_a_record_says_who_called_and_what_failed(app):
    admin = app.start(**SECURED)
    app.host(Account={"call_history": {}}, Mailer={"call_history": {}}, Plain={})
    ann = admin.create_user("ann", "caller")
    ann.call("Account/a/set", tells=1)
    with pytest.raises(CallError):
        admin.call("Account/a/set", fail=True)
    first, failed = calls(admin, "Account/a")
    assert (first["action"], first["principal"], first.get("error")) == ("set", "key:ann", None)
    assert first["durationMs"] > 0
    assert not first.keys() & {"argument", "reply"}
    assert "the test asked for a failure" in failed["error"]["message"]
    assert first["time"] <= failed["time"]
    [told] = eventually(lambda: calls(admin, "Mailer/main"))
    assert told["caller"].endswith("Account/a")
    listed = admin.run("actors", "calls", "Account/a")["items"]
    assert [it["requestId"] for it in listed] == [failed["requestId"], first["requestId"]]
    admin.call("Plain/a/set")
    assert admin.send("/Plain/a/:calls", None) == {"calls": [], "more": False, "recording": False}


def test_only_viewers_of_the_actor_read_its_records(app):
    admin = app.start(**SECURED)
    app.host(Account=PAYLOADS, Other=PAYLOADS)
    caller = admin.create_user("caller", "caller")
    viewer = admin.create_user("viewer", "viewer", "--on", "Account")
    caller.call("Account/a/set", pin=1)
    assert calls(viewer, "Account/a")[0]["argument"] == {"pin": 1}
    for client, actor in [(caller, "Account/a"), (viewer, "Other/a")]:
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            calls(client, actor)
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            client.call(f"{actor}/$calls")


@pytest.mark.parametrize("settings", [{}, ENCRYPTED])
def test_encryption_covers_the_records(app, settings):
    client = app.start(**settings)
    app.host(Account=PAYLOADS)
    for _ in range(20):
        with pytest.raises(CallError):
            client.call("Account/a/set", card="the-card-number", fail=True)
        client.call("Account/a/set")
    assert stored_packs(app) > 0
    assert len(calls(client, "Account/a")) == 40
    stored = b"".join(it.read_bytes() for it in app.nodes[0].data.glob("store.db*"))
    assert (b"the-card-number" in stored) == (not settings)


def test_a_deletion_leaves_only_its_own_record_and_a_purge_leaves_none(app):
    client = app.start(**SECURED)
    app.host(Account=PAYLOADS)
    for key in "abc":
        for _ in range(10):
            client.call(f"Account/{key}/set", name="Ada Lovelace" * 20)
    client.call("Account/a/remove")
    client.run("actors", "delete", "Account/b")
    client.run("purge", "--type", "Account", "--key", "c", "--yes")
    assert [it["action"] for it in calls(client, "Account/a")] == ["remove"]
    [deletion] = calls(client, "Account/b")
    assert deletion["principal"]
    assert calls(client, "Account/c") == []
    eventually(lambda: stored_packs(app) == 2)


def test_a_large_payload_is_omitted(app):
    client = app.start()
    app.host(Account=PAYLOADS)
    client.call("Account/a/set", text="x" * 100_000)
    [record] = calls(client, "Account/a")
    assert record["omitted"] == ["argument"]


def test_old_records_are_deleted_without_a_turn(app):
    client = app.start()
    brief = {"call_history": {"max_age": 5, "payloads": True}}
    host = app.host(Brief=brief, Account=PAYLOADS)
    client.call("Brief/a/set", text="x" * 1_000)
    client.call("Account/a/set", text="x" * 1_000)
    app.stop(host)
    eventually(lambda: stored_packs(app) == 1)
    assert (len(calls(client, "Brief/a")), len(calls(client, "Account/a"))) == (0, 1)


def test_a_rollback_stops_recording_and_keeps_the_records(app):
    client = app.start()
    host = app.host(Account=PAYLOADS)
    client.call("Account/a/set", n=1)
    host = app.host(host, Account={})
    eventually(lambda: not client.send("/Account/a/:calls", None)["recording"])
    client.call("Account/a/set", n=2)
    app.host(host, Account=PAYLOADS)
    eventually(lambda: client.send("/Account/a/:calls", None)["recording"])
    client.call("Account/a/set", n=3)
    assert [it["argument"]["n"] for it in calls(client, "Account/a")] == [1, 3]


def test_the_records_of_an_actor_without_a_state_hold_no_data(app):
    client = app.start()
    app.host(Account=PAYLOADS)
    with pytest.raises(CallError):
        client.call("Account/a/set", name="Ada", fail=True)
    [record] = calls(client, "Account/a")
    assert (record["omitted"], record["error"]["message"]) == (["argument"], "")
