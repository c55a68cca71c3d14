"""Counts of many or large actors, time buckets, and the times of actors, on one node."""

import json
from datetime import datetime, timedelta

import pytest

from deployment import ENCRYPTED, SECURED, CallError, Client, Deployment

BY_STATUS = {
    "indexes": {"byStatus": "status, price"},
    "queries": {"drafts": "SELECT COUNT(*) WHERE status = 'draft'"},
}
# Each case has a unit, a zone, a time, and the buckets of the half hours from that time on.
CLOCK_CHANGES = [
    (
        ("day", "Europe/Berlin", "2027-03-27T23:00Z"),
        {"2027-03-28T00:00:00+01:00": 46, "2027-03-29T00:00:00+02:00": 48},
    ),
    (
        ("day", "Europe/Berlin", "2026-10-24T22:00Z"),
        {"2026-10-25T00:00:00+02:00": 50, "2026-10-26T00:00:00+01:00": 48},
    ),
    (
        ("hour", "Europe/Berlin", "2027-03-28T00:00Z"),
        {"2027-03-28T01:00:00+01:00": 2, "2027-03-28T03:00:00+02:00": 2},
    ),
    (
        ("hour", "Europe/Berlin", "2026-10-25T00:00Z"),
        {"2026-10-25T02:00:00+02:00": 2, "2026-10-25T02:00:00+01:00": 2},
    ),
    (
        ("week", "America/New_York", "2024-03-04T05:00Z"),
        {"2024-03-04T00:00:00-05:00": 334, "2024-03-11T00:00:00-04:00": 1},
    ),
    # Midnight is skipped, midnight is repeated, and the clock changes by half an hour.
    (
        ("day", "America/Sao_Paulo", "2018-11-04T03:00Z"),
        {"2018-11-04T01:00:00-02:00": 46, "2018-11-05T00:00:00-02:00": 1},
    ),
    (
        ("day", "America/Havana", "2023-11-05T04:00Z"),
        {"2023-11-05T00:00:00-04:00": 50, "2023-11-06T00:00:00-05:00": 1},
    ),
    (
        ("day", "Australia/Lord_Howe", "2024-04-06T13:00Z"),
        {"2024-04-07T00:00:00+11:00": 49, "2024-04-08T00:00:00+10:30": 1},
    ),
]


def times(client: Client) -> dict[str, tuple[str, str]]:
    rows = client.rows("SELECT _key, _created AS created, _updated AS updated FROM Doc")
    return {row["key"]: (row["created"], row["updated"]) for row in rows}


def test_an_aggregate_of_indexed_fields_is_not_charged_for_large_states(app: Deployment) -> None:
    client = app.start()
    app.host(Doc=BY_STATUS)
    body = "x" * 41 * 1024
    app.load("Doc", {str(n): {"status": "draft", "price": n, "body": body} for n in range(100)})
    drafts = "FROM Doc WHERE status = 'draft'"
    count = client.explain(f"SELECT COUNT(*) {drafts}", scanBudget=10)
    assert (count["rows"], count["plan"]["method"]) == ([{"count": 100}], "count")
    total = client.explain("SELECT status, SUM(price) FROM Doc GROUP BY status", scanBudget=10)
    assert total["rows"] == [{"status": "draft", "sum": 4950}]
    assert total["plan"]["method"] == "entries"
    with pytest.raises(CallError, match="SCAN_BUDGET_EXCEEDED"):
        client.page(f"SELECT COUNT(body) {drafts}", scanBudget=1000)


def test_a_hundred_index_entries_count_as_one_actor_of_the_scan_budget(app: Deployment) -> None:
    client = app.start()
    app.host(Doc=BY_STATUS)
    app.load("Doc", {str(n): {"status": "draft", "price": 2} for n in range(2000)})
    drafts = "FROM Doc WHERE status = 'draft'"
    assert client.rows(f"SELECT COUNT(*) {drafts}", scanBudget=25) == [{"count": 2000}]
    assert client.rows(f"SELECT SUM(price) {drafts}", scanBudget=25) == [{"sum": 4000}]
    with pytest.raises(CallError, match="SCAN_BUDGET_EXCEEDED"):
        client.page(f"SELECT SUM(price) {drafts}", scanBudget=15)


def test_a_count_from_an_index_obeys_the_access_rules(app: Deployment) -> None:
    admin = app.start(**SECURED)
    app.host(Doc=BY_STATUS)
    app.load("Doc", {key: {"status": "draft"} for key in ["n1", "n2", "s1", "s2", "s3"]})
    north = admin.create_user("north", "caller", "--on", "Doc/n*")
    denied = admin.create_user("denied", "caller")
    admin.run("access", "deny", "key:denied", "caller", "Doc/s3")
    counts = [who.call("Doc:drafts")["rows"][0]["count"] for who in (admin, north, denied)]
    assert counts == [5, 2, 4]


def test_buckets_follow_the_changes_of_daylight_saving_time(app: Deployment) -> None:
    client = app.start()
    app.host(Event={"indexes": {"byCase": "sample, at timestamp"}})
    sql = (
        "SELECT DATE_TRUNC(:unit, at, :zone) AS start, COUNT(*) FROM Event WHERE sample = :sample "
        "GROUP BY start ORDER BY start"
    )
    for sample, ((unit, zone, first), expected) in enumerate(CLOCK_CHANGES):
        start = datetime.fromisoformat(first)
        events = (start + timedelta(minutes=30 * n) for n in range(sum(expected.values())))
        states = ({"sample": sample, "at": it.isoformat()} for it in events)
        app.load("Event", {f"{sample}-{n}": state for n, state in enumerate(states)})
        rows = client.rows(sql, parameters={"unit": unit, "zone": zone, "sample": sample})
        assert [(row["start"], row["count"]) for row in rows] == list(expected.items())
    for unit, zone, wrong in [("day", "Mars/Olympus", "Mars/Olympus"), ("eon", "UTC", "eon")]:
        with pytest.raises(CallError, match=f"INVALID_.*{wrong}"):
            client.page(sql, parameters={"unit": unit, "zone": zone, "sample": 0})


def test_a_query_that_can_never_match_is_an_error_with_a_position(app: Deployment) -> None:
    client = app.start()
    app.host(Doc={"indexes": {"a": "labels[]", "b": "title"}})
    client.call("Doc/a/set", _id=7)
    assert client.rows("SELECT `_id` AS a, _state._id AS b FROM Doc") == [{"a": 7, "b": 7}]
    for condition in [
        "_id = 7",
        "_createdAt > :now",
        "labels = 'rare'",
        "title CONTAINS 'vase'",
        "title BETWEEN 'b' AND 'a'",
        "title BETWEEN 1 AND 'a'",
        "_key IS NULL",
    ]:
        with pytest.raises(CallError, match=r"INVALID_QUERY.*column \d+"):
            client.page(f"SELECT _key FROM Doc WHERE {condition}", allowScan=True)


def test_only_a_change_of_the_state_or_the_tags_is_an_update(app: Deployment) -> None:
    client = app.start()
    host = app.host(Doc={})
    client.call("Doc/a/set", title="same")
    created, updated = times(client)["a"]
    assert created == updated
    app.restart(app.nodes[0])
    app.host(host, Doc={})
    client.call("Doc/a/get")
    client.call("Doc/a/set", title="same", log=["an entry"])
    assert times(client) == {"a": (created, updated)}
    client.call("Doc/a/set", tags={"region": "north"})
    assert times(client)["a"][0] == created
    assert client.keys("FROM Doc WHERE _updated > :t", parameters={"t": updated}, allowScan=True)


def test_an_export_and_an_import_keep_the_times_of_actors(app: Deployment) -> None:
    old = app.start()
    app.host(Doc={"indexes": {"byCreation": "_created"}})
    for key in "bab":
        old.call(f"Doc/{key}/write")
    old.run("export", "--times", app.folder / "export.jsonl")
    new = app.start(data="new", **ENCRYPTED)
    app.host(Doc={"indexes": {"byCreation": "_created plaintext"}})
    new.run("import", app.folder / "export.jsonl")
    assert times(new) == times(old)
    assert new.keys("FROM Doc ORDER BY _created") == old.keys("FROM Doc ORDER BY _created")
    new.call("Doc/b/write")
    assert times(new)["b"][0] == times(old)["b"][0]
    assert times(new)["b"][1] != times(old)["b"][1]


def test_an_imported_time_in_the_future_does_not_hide_later_changes(app: Deployment) -> None:
    client = app.start()
    app.host(Doc={})
    actor = {"type": "Doc", "key": "a", "state": {}, "updatedAtMs": 253_402_300_799_999}
    file = app.folder / "future.jsonl"
    file.write_text(json.dumps(actor))
    client.run("import", file)
    past = "FROM Doc WHERE _updated < :now + INTERVAL 1 MINUTE"
    assert client.keys(past, allowScan=True) == ["a"]
    file.write_text(json.dumps(actor | {"updatedAtMs": actor["updatedAtMs"] + 1}))
    refused = client.attempt("import", "--on-conflict=replace", file)
    assert refused.returncode != 0
    assert "1970 and 9999" in refused.stdout + refused.stderr
