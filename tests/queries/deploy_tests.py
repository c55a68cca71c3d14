"""Declarations during deploys, canaries and rollbacks, on one node."""

import json
import sys
import time

import pytest

from deployment import HOST, CallError
from processes import eventually, kill_tree, run

SHORT_DELAYS = {"NODE__ROLLBACK_DELAY_MS": "2000", "NODE__REMOVAL_DELAY_MS": "2000"}
LEAKING = {"indexes": {"bySeller": "seller"}, "queries": {"lots": "SELECT _key"}}
FIXED = LEAKING | {"queries": {"lots": "SELECT _key WHERE seller = 'ada'"}}


def keys(client, query="lots"):
    return [row["key"] for row in client.query_once(f"Lot:{query}")["rows"]]


def test_a_canary_adds_and_the_majority_replaces_and_a_rollback_removes(app):
    client = app.start()
    app.host(version="v1", Lot=LEAKING)
    app.load("Lot", {"a": {"seller": "ada", "price": 2}, "b": {"seller": "bob", "price": 1}})
    client.run("rollout", "set", "Lot", "v2=0")
    indexes = FIXED["indexes"] | {"byPrice": "price"}
    queries = FIXED["queries"] | {"cheap": "SELECT _key ORDER BY price"}
    app.host(version="v2", Lot={"indexes": indexes, "queries": queries})
    assert len(client.run("indexes", "list")["items"]) == 1
    for weight, lots in [(0, "ab"), (10, "ab"), (90, "a"), (0, "ab")]:
        client.run("rollout", "set", "Lot", f"v2={weight}")
        assert keys(client) == list(lots)
        if weight:
            assert keys(client, "cheap") == ["b", "a"]
        else:
            with pytest.raises(CallError):
                keys(client, "cheap")
    assert client.run("indexes", "list")["declarations"] == [{"type": "Lot", "version": "v1"}]


def test_a_canarys_typed_index_does_not_change_an_ad_hoc_query(app):
    client = app.start()
    app.host(version="v1", Lot=LEAKING)
    app.load("Lot", {price: {"seller": "ada", "price": price} for price in ["5", "30"]})
    client.run("rollout", "set", "Lot", "v2=10")
    indexes = LEAKING["indexes"] | {"byPrice": "price decimal"}
    app.host(version="v2", Lot=LEAKING | {"indexes": indexes})
    client.run("indexes", "list", "--wait")
    for weight, expected in [(10, ["30", "5"]), (90, ["5", "30"]), (0, ["30", "5"])]:
        client.run("rollout", "set", "Lot", f"v2={weight}")
        page = client.page("SELECT _key FROM Lot WHERE seller = 'ada' ORDER BY price")
        assert [row["key"] for row in page["rows"]] == expected


@pytest.mark.parametrize("versions", [("v1", "v2"), ("", "")], ids=["versions", "no versions"])
def test_an_old_host_that_returns_does_not_undo_a_fix(app, versions):
    client = app.start()
    old = app.host(version=versions[0], Lot=LEAKING)
    app.load("Lot", {"a": {"seller": "ada"}, "b": {"seller": "bob"}})
    new = app.host(old, version=versions[1], Lot=FIXED)
    app.host(version=versions[0], Lot=LEAKING)
    assert keys(client) == ["a"]
    app.stop(new)
    kill_tree(app.nodes[0].process)
    app.launch(app.nodes[0])
    client.call("Lot/a/set", price=1)
    assert keys(client) == ["a"]
    client.run("indexes", "prune", "Lot")
    assert keys(client) == ["a", "b"]


def test_a_first_retention_that_is_rolled_back_deletes_nothing(app):
    client = app.start()
    first = app.host(version="", Ledger={})
    client.call("Ledger/l/set", log=list(range(50)))
    app.stop(first)
    mistaken = app.host(version="", Ledger={"log": {"max_entries": 1}})
    client.call("Ledger/l/set", log=[50])
    app.host(mistaken, version="", Ledger={})
    assert len(client.log("Ledger/l")) == 51


def test_a_first_retention_applies_after_a_rolling_deploy_and_the_delay(app):
    client = app.start(**SHORT_DELAYS)
    old = app.host(Chat={})
    client.call("Chat/c/set", log=list(range(10)))
    app.host(Chat={"log": {"max_entries": 3}})
    stopped = time.monotonic()
    app.stop(old)

    def is_trimmed():
        client.call("Chat/c/set", log=["more"])
        return len(client.log("Chat/c")) == 3

    eventually(is_trimmed)
    assert time.monotonic() - stopped >= 2


def test_a_field_keeps_its_old_type_until_the_active_versions_index_is_ready(app):
    client = app.start()
    queries = {"cheap": "SELECT _key WHERE status = 'open' ORDER BY price LIMIT 1"}
    app.host(version="v1", Lot={"indexes": {"byStatus": "status, price"}, "queries": queries})
    # As text, "10" is the lowest price. As a number, "9" is.
    lots = {
        f"l{n}": {"status": "open", "price": str(n), "labels": list(range(40))}
        for n in range(9, 900)
    }
    app.load("Lot", lots)
    client.run("indexes", "list", "--wait")
    typed = {"byStatus": "status, price decimal"}
    client.run("rollout", "set", "Lot", "v2=10")
    app.host(version="v2", Lot={"indexes": typed, "queries": queries})
    client.run("indexes", "list", "--wait")
    assert keys(client, "cheap") == ["l10"]

    # The second index makes the build long enough to observe.
    slow = {"byStatus": "status, price decimal, seller", "byLabel": "labels[]"}
    app.host(version="v3", Lot={"indexes": slow, "queries": queries})
    ad_hoc = "FROM Lot WHERE status = 'open' ORDER BY price LIMIT 1"
    while True:
        found = keys(client, "cheap") + client.keys(ad_hoc)
        if all(index["ready"] for index in client.run("indexes", "list")["items"]):
            break
        assert found == ["l10", "l10"]
    assert keys(client, "cheap") == ["l9"]


def test_a_canarys_source_waits_for_the_majority(app):
    client = app.start()
    lots = {"type": "Lot", "key": "seller"}
    seller = {"sources": [lots], "queries": {"total": "SELECT SUM(price)"}}
    app.host(version="v1", Lot={}, Refund={}, Seller=seller)
    client.call("Lot/a/set", seller="ada", price=30)
    client.call("Refund/r/set", seller="ada", price=-5)
    client.run("rollout", "set", "Seller", "v2=1")
    app.host(version="v2", Seller=seller | {"sources": [lots, lots | {"type": "Refund"}]})
    for weight, total in [(1, 30), (100, 25)]:
        client.run("rollout", "set", "Seller", f"v2={weight}")
        client.run("projections", "list", "--wait")
        assert client.query_once("Seller:total")["rows"] == [{"sum": total}]
    client.run("rollout", "set", "Seller", "v2=0")
    assert client.query_once("Seller:total")["incomplete"] == "needs rebuild"
    # The command must wait for the declarations, however late the node's catalog sees the rollout.
    for weight, mark in [(100, None), (0, "needs rebuild")] * 30:
        client.run("rollout", "set", "Seller", f"v2={weight}")
        assert client.query_once("Seller:total").get("incomplete") == mark


def test_types_check_shows_what_a_deploy_would_do_and_changes_nothing(app):
    client = app.start()
    source = {"type": "Order", "key": "lot"}
    app.host(Order={}, Lot=LEAKING | {"sources": [source]})
    for key, entries in [("a", 10), ("b", 4), ("c", 2)]:
        client.call(f"Lot/{key}/set", seller="ada", log=list(range(entries)))
    before = client.run("indexes", "list", "--wait")
    lot = FIXED | {
        "indexes": {"bySeller": "seller, price"},
        "sources": [source | {"key": "item"}],
        "log": {"max_entries": 3},
    }
    check = ["types", "check", "Lot", "--", sys.executable, HOST, json.dumps({"Lot": lot})]
    deploy = client.run(*check)["deploy"]
    assert [(it["effect"], it["subject"], it["name"]) for it in deploy["changes"]] == [
        ("build", "index", "bySeller"),
        ("remove", "index", "bySeller"),
        ("change", "query", "lots"),
        ("rebuild", "projection", "Lot"),
        ("change", "log", "Lot"),
    ]
    assert deploy["logEntriesDeleted"] == 7 + 1
    assert "delete 8 log entries" in run("--server", client.addresses[0], *check).stdout
    assert client.run("indexes", "list") == before
