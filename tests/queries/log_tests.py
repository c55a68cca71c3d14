"""The log of an actor on one node."""

import contextlib
import sqlite3

import pytest

from deployment import CallError, Deployment
from processes import eventually, kill_tree
from subscription import Subscription


def stored_entries(app):
    store = f"file:{app.nodes[0].data}/store.db?mode=ro"
    with contextlib.closing(sqlite3.connect(store, uri=True)) as database:
        return database.execute("SELECT COUNT(*) FROM log_entry").fetchone()[0]


def test_pages_come_from_either_end_and_only_committed_turns_append(app):
    client = app.start()
    app.host(Chat={"log": {"max_entries": 4}})
    client.call("Chat/a/set", log=["a", "b", "c"])
    with pytest.raises(CallError):
        client.call("Chat/a/set", log=["lost"], fail=True)
    with pytest.raises(CallError, match="PAYLOAD_TOO_LARGE"):
        client.call("Chat/a/set", log=["lost", "x" * 300_000])
    kill_tree(app.nodes[0].process)
    app.launch(app.nodes[0])
    client.call("Chat/a/set", log=["d", 2**63 - 1])
    assert client.log("Chat/a") == [(2, "b"), (3, "c"), (4, "d"), (5, 2**63 - 1)]
    assert client.log("Chat/a", "after=2&limit=1") == [(3, "c")]
    assert client.log("Chat/a", "before=5&limit=2&newestFirst=true") == [(4, "d"), (3, "c")]
    assert stored_entries(app) == 4


def test_a_follower_reads_a_log_larger_than_any_state_and_continues_after_a_purge(app):
    client = app.start()
    app.host(Chat={})
    for _ in range(6):
        client.call("Chat/a/set", log=["x" * 500] * 1000)
    pages = client.stream("Chat/a/:log?after=10&limit=1000")
    positions = (entry["position"] for page in pages for entry in page["entries"])
    assert [next(positions) for _ in range(5990)] == list(range(11, 6001))
    client.run("purge", "--type", "Chat", "--key", "a", "--yes")
    client.call("Chat/a/set", log=["new"])
    assert next(positions) == 6001
    assert client.log("Chat/a") == [(6001, "new")]
    eventually(lambda: stored_entries(app) == 1)


def test_old_entries_are_deleted_without_a_turn(app):
    client = app.start()
    host = app.host(Chat={"log": {"max_age": 1}}, Ledger={"log": {"max_age": 3600}})
    client.call("Chat/a/set", log=["expires"])
    client.call("Ledger/a/set", log=["stays"])
    app.stop(host)
    eventually(lambda: stored_entries(app) == 1)
    assert (client.log("Chat/a"), client.log("Ledger/a")) == ([], [(1, "stays")])


def test_a_follower_learns_that_entries_or_the_actor_were_deleted(app: Deployment) -> None:
    client = app.start()
    app.host(Chat={"log": {"max_entries": 2}}, Brief={"log": {"max_age": 2}})

    def follow(path: str) -> Subscription:
        return app.enter_context(Subscription(client, path))

    def expect(follower: Subscription, first: int, exists: bool) -> None:
        follower.wait(lambda page: (page["firstPosition"], page["exists"]) == (first, exists))

    chat = follow("/Chat/a/:log?deletions=true")
    plain = follow("/Chat/a/:log")
    expect(chat, 1, False)
    client.call("Chat/a/set", topic="no entry yet")
    expect(chat, 1, True)
    for text, first in [("a", 1), ("b", 1), ("c", 2)]:
        client.call("Chat/a/set", log=[text])
        expect(chat, first, True)
    client.call("Chat/a/remove")
    expect(chat, 4, False)
    client.call("Chat/a/set", topic="again", log=["d"])
    expect(chat, 4, True)
    plain.wait(lambda page: [entry["value"] for entry in page["entries"]][-1:] == ["d"])
    assert all(page["entries"] and "exists" not in page for page in plain.pages[1:])
    client.run("purge", "--type", "Chat", "--key", "a", "--yes")
    expect(chat, 5, False)

    brief = follow("/Brief/a/:log?deletions=true")
    client.call("Brief/a/set", topic="expiry", log=["a", "b"])
    expect(brief, 3, True)
    assert [entry["value"] for page in brief.pages for entry in page["entries"]] == ["a", "b"]


def test_logs_count_towards_the_quota_of_stored_bytes(app):
    client = app.start()
    app.host(Chat={})
    client.call("Chat/a/set", log=["x" * 200_000])
    client.run("quotas", "set", "default", "--stored-bytes", "100kB")
    with pytest.raises(CallError, match=r"QUOTA_EXCEEDED.*stored bytes"):
        eventually(lambda: client.call("Chat/a/set", log=[1]))
    client.call("Chat/a/remove")
    assert client.log("Chat/a") == []
