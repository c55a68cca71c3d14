"""Projections on one node."""

import json
import shutil
import sys

import pytest

from deployment import HOST, CallError, Deployment
from processes import eventually, kill_tree, request, run

BY_SELLER = {"sources": [{"type": "Lot", "key": "seller", "fields": ["price"]}]}


def totals(client, actor_type="Seller"):
    client.run("projections", "list", "--wait")
    states = client.states(actor_type)
    assert not any("gaps" in state for state in states.values())
    return {key: state["price"] for key, state in states.items()}


def status(client, projection="Seller"):
    return client.run("projections", "list", projection)["items"][0]


def marked_total(client):
    page = client.page("SELECT SUM(price) FROM Seller")
    assert page["partial"] == ("incomplete" in page)
    return page["rows"][0]["sum"], page.get("incomplete")


def test_a_projection_follows_existing_changed_moved_imported_and_purged_actors(app):
    client = app.start()
    app.host(Lot={})
    client.call("Lot/a/set", seller="ada", price=1)
    app.host(Seller=BY_SELLER, Copy={"sources": [{"type": "Seller", "fields": ["price"]}]})
    client.call("Lot/b/set", seller="ada", price=2)
    client.call("Lot/b/set", title="not a projected field")
    client.call("Lot/c/set", price=4)
    assert totals(client) == {"ada": 3}
    assert client.states("Seller")["ada"]["changes"] == 2
    client.call("Lot/b/set", seller="bob")
    app.load("Lot", {"c": {"seller": "bob", "price": 8}})
    client.run("purge", "--type", "Lot", "--key", "a", "--yes")
    assert totals(client) == totals(client, "Copy") == {"ada": 0, "bob": 10}
    with pytest.raises(CallError, match="internal"):
        client.call("Seller/ada/count")
    cycle = {"Lot": {"sources": [{"type": "Copy"}]}}
    assert "cycle" in app.rejection(**cycle)
    check = ["types", "check", "Lot", "--", sys.executable, HOST, json.dumps(cycle)]
    assert "cycle" in run("--server", client.addresses[0], *check).stderr
    assert run("--server", client.addresses[0], "projections", "prune", "Lot").returncode == 3


def test_each_distinct_element_of_a_list_key_receives_the_change(app: Deployment) -> None:
    client = app.start()
    app.host(Lot={})
    client.call("Lot/a/set", labels=["old", "rare", "old"], price=1)
    app.host(Label={"sources": [{"type": "Lot", "key": "labels[]", "fields": ["price"]}]})
    client.call("Lot/b/set", labels=["rare", None, "", 7, "7"], price=2)
    assert totals(client, "Label") == {"old": 1, "rare": 3, "7": 2}
    client.call("Lot/a/set", labels=["new", "rare"], price=4)
    assert totals(client, "Label") == {"old": 0, "new": 4, "rare": 6, "7": 2}
    client.call("Lot/b/remove")
    assert totals(client, "Label") == {"old": 0, "new": 4, "rare": 4, "7": 0}
    client.run("projections", "rebuild", "Label", "--yes")
    assert totals(client, "Label") == {"new": 4, "rare": 4}
    client.call("Lot/c/set", labels=[f"l{number}" for number in range(1025)], price=8)
    eventually(lambda: status(client, "Label")["deadLetters"] == 1)
    assert sorted(client.states("Label")) == ["new", "rare"]


def test_a_projection_shows_the_mark_of_its_source(app):
    client = app.start()
    copy = {"sources": [{"type": "Seller", "fields": ["price"]}], "queries": {"all": "SELECT _key"}}
    app.host(Lot={}, Seller=BY_SELLER, Copy=copy)
    client.call("Lot/a/set", seller="ada", price=1)
    assert totals(client) == totals(client, "Copy") == {"ada": 1}
    client.run("purge", "--type", "Seller", "--key", "ada", "--yes")
    assert client.query_once("Copy:all")["incomplete"] == "needs rebuild"
    assert "Seller" in status(client, "Copy")["rebuildCause"]
    marked = b'callboard_projection_needs_rebuild{system="default",type="Copy"} 1'
    eventually(lambda: marked in request(f"http://{app.nodes[0].admin}/metrics")[1])
    client.run("projections", "rebuild", "Seller", "--yes")
    assert totals(client) == totals(client, "Copy") == {"ada": 1}
    assert "incomplete" not in client.query_once("Copy:all")


def test_a_purge_deletes_a_projection_only_after_the_changes_of_its_sources(app):
    client = app.start()
    app.host(Lot={})
    # The chain's names sort against its order, and its middle is not selected.
    by_team = {"sources": [{"type": "Seller", "key": "_tags.team", "fields": ["price"]}]}
    host = app.host(Seller=BY_SELLER, Account=by_team)
    client.call("Seller/ada/set", tags={"team": "acme"})
    client.call("Lot/acme-1/set", seller="ada", price=100)
    client.run("projections", "list", "Seller", "--wait")
    assert totals(client, "Account") == {"acme": 100}
    client.run("purge", "--prefix", "acme", "--yes")
    assert "purged" in status(client, "Account")["rebuildCause"]
    client.run("projections", "accept", "Account")
    assert (totals(client), totals(client, "Account")) == ({"ada": 0}, {})

    client.call("Lot/ada-1/set", seller="ada", price=1)
    assert totals(client) == {"ada": 1}
    app.stop(host)
    stalled = run(
        "--server", client.addresses[0], "--timeout", "3s", "purge", "--prefix", "ada", "--yes"
    )
    assert stalled.returncode != 0
    assert "projections list Seller --wait" in stalled.stderr
    assert list(client.states("Seller")) == ["ada"]


def test_changes_wait_visibly_and_in_order_until_a_failing_projection_is_fixed(app):
    client = app.start()
    app.host(Lot={})
    broken = app.host(Seller=BY_SELLER | {"broken": True})
    for price in range(5):
        client.call("Lot/a/set", seller="ada", price=price)
    eventually(lambda: "this version has a bug" in str(client.run("failures")))
    eventually(lambda: status(client)["status"] == "failing")
    source = status(client)
    assert (source["pending"], source["lagMs"] > 0) == (5, True)
    assert "Seller/ada" in source["failure"]
    assert "this version has a bug" in source["failure"]
    app.host(broken, Seller=BY_SELLER)
    assert totals(client) == {"ada": 4}


def test_a_rebuild_applies_changed_sources_and_drops_the_changes_of_the_old_generation(app):
    client = app.start()
    app.host(Lot={})
    old = app.host(Seller=BY_SELLER)
    client.call("Lot/a/set", seller="ada", buyer="bob", price=1)
    assert totals(client) == {"ada": 1}
    by_buyer = {"sources": [{"type": "Lot", "key": "buyer"}]}
    app.stop(app.host(old, Seller=by_buyer))
    client.call("Lot/a/set", price=2)
    assert status(client)["needsRebuild"]
    client.run("projections", "rebuild", "Seller", "--yes")
    assert marked_total(client) == (1, "rebuilding")
    app.host(Seller=by_buyer)
    assert totals(client) == {"bob": 2}
    assert marked_total(client) == (2, None)
    assert not status(client)["needsRebuild"]


def test_a_rebuild_after_a_recovery_drops_the_changes_from_before_it(app):
    client = app.start(STORE__URL=f"sqlite://{app.folder}/store.db")
    lots, sellers = app.host(Lot={}), app.host(Seller=BY_SELLER)
    client.call("Lot/a/set", seller="ada", price=1)
    for _ in range(2):
        client.run("projections", "rebuild", "Seller", "--yes")
        assert totals(client) == {"ada": 1}
    app.stop(sellers)
    client.call("Lot/a/set", price=2)
    app.stop(lots)
    (node,) = app.nodes
    kill_tree(node.process)
    shutil.rmtree(node.data)
    recovered = run("cluster", "recover", "--data", node.data, env=app.environment())
    assert "projections rebuild" in " ".join(recovered.stderr.split())
    app.launch(node)
    app.host(Lot={}, Seller=BY_SELLER)
    assert "recovery" in status(client)["rebuildCause"]
    client.run("projections", "rebuild", "Seller", "--yes")
    client.call("Lot/a/set", price=3)
    assert totals(client) == {"ada": 3}


@pytest.mark.parametrize("kind", ["full", "metadata"])
def test_only_a_restore_of_older_metadata_marks_a_projection(app, kind):
    client = app.start(STORE__URL=f"sqlite://{app.folder}/store.db")
    app.host(Lot={}, Seller=BY_SELLER)
    client.call("Lot/a/set", seller="ada", price=1)
    assert totals(client) == {"ada": 1}
    client.run("backup", *(["--full"] if kind == "full" else []), app.folder / "backup")
    kill_tree(app.nodes[0].process)
    if kind == "full":
        app.settings["STORE__URL"] = f"sqlite://{app.folder}/restored.db"
    data = app.folder / "new0"
    restored = run("restore", app.folder / "backup", "--data", data, env=app.environment())
    assert restored.returncode == 0, restored.stderr
    client = app.start(data="new")
    assert marked_total(client) == (1, None if kind == "full" else "needs rebuild")


def test_an_import_of_a_projection_together_with_its_source_counts_once(app):
    client = app.start()
    app.host(Lot={}, Seller=BY_SELLER)
    (app.folder / "both.jsonl").write_text(
        '{"type": "Seller", "key": "ada", "state": {"price": 5}}\n'
        '{"type": "Lot", "key": "a", "state": {"seller": "ada", "price": 5}}\n'
    )
    client.run("import", "--type", "Lot", "--type", "Seller", app.folder / "both.jsonl")
    assert totals(client) == {"ada": 5}


def test_a_change_that_cannot_be_sent_is_a_dead_letter_and_does_not_stop_its_source(app):
    client = app.start()
    app.host(Lot={}, Seller={"sources": [{"type": "Lot", "key": "seller"}]})
    client.call("Lot/a/set", seller="x" * 600)
    eventually(lambda: status(client)["deadLetters"] == 1)
    assert marked_total(client)[1] == "needs rebuild"
    letters = client.run("dead-letters", "list")["items"]
    retried = client.attempt("dead-letters", "retry", letters[0]["id"])
    assert "projections rebuild Seller" in retried.stdout + retried.stderr
    assert client.attempt("projections", "accept", "Seller").returncode != 0
    client.call("Lot/a/set", seller="ada", price=3)
    client.run("dead-letters", "drop", letters[0]["id"])
    assert client.attempt("projections", "list", "--wait").returncode == 6
    assert status(client)["status"] == "needs rebuild"
    client.run("projections", "rebuild", "Seller", "--yes")
    assert totals(client) == {"ada": 3}
    assert marked_total(client) == (3, None)


@pytest.mark.parametrize("store", ["sqlite", "mariadb"])
def test_changes_of_the_largest_states_are_delivered(app, store):
    if store == "mariadb":
        app.use_database(store)
    client = app.start(1 if store == "sqlite" else 3)
    app.host(Lot={}, Seller={"sources": [{"type": "Lot", "key": "seller"}]})
    text = "x" * (2 * 1024 * 1024 - 100)
    # With several keys, some sources and their targets are on different nodes.
    sellers = ["ada", "bob", "cy", "dan"]
    for seller in sellers:
        app.load("Lot", {f"of-{seller}": {"seller": seller, "price": 10, "text": text}})
        client.call(f"Lot/of-{seller}/set", price=25)
    assert totals(client) == dict.fromkeys(sellers, 25)


def test_queries_and_calls_see_the_old_generation_until_the_new_one_is_complete(app):
    client = app.start()
    gate = app.folder / "gate"
    app.host(Lot={})
    seller = {"gate": str(gate), "initial": 1000, "indexes": {"byPrice": "price"}}
    old = app.host(Seller=BY_SELLER | seller, Copy={"sources": [{"type": "Seller"}]})
    client.call("Lot/a/set", seller="ada", buyer="bob", price=1)
    client.call("Lot/b/set", seller="cy", buyer="ada", price=2)
    client.call("Lot/c/set", seller="cy", buyer="dan", price=4)
    assert totals(client) == {"ada": 1001, "cy": 1006}
    by_buyer = {"sources": [{"type": "Lot", "key": "buyer"}]}
    app.host(old, Seller=by_buyer | seller, Copy={"sources": [{"type": "Seller"}]})
    ranked = "FROM Seller WHERE price IS NULL OR price > 0 ORDER BY price"
    closed = app.folder / "gate-c"
    closed.touch()
    client.run("projections", "rebuild", "Seller", "--yes")
    eventually(lambda: "bob" in client.states("Seller") and status(client)["pending"] == 1)
    client.call("Lot/a/set", price=8)

    for _ in range(2):
        assert client.keys(ranked, allowScan=True) == ["ada", "cy"]
        assert marked_total(client) == (2007, "rebuilding")
        assert client.call("Seller/ada/get")["price"] == 1001
        kill_tree(app.nodes[0].process)
        app.launch(app.nodes[0])
    closed.unlink()
    assert totals(client) == {"ada": 1002, "bob": 1008, "dan": 1004}
    assert client.keys("FROM Seller WHERE price > 0 ORDER BY price") == ["ada", "dan", "bob"]
    assert totals(client, "Copy") == totals(client) | {"cy": 0}


def test_other_pending_tells_neither_hide_a_change_nor_look_like_one(app):
    client = app.start()
    gate = app.folder / "gate"
    app.stop(app.host(Mailer={}))
    app.host(Lot={}, Seller=BY_SELLER | {"gate": str(gate)})
    for _ in range(3):
        client.call("Lot/a/set", seller="ada", price=1, tells=500)
    assert totals(client) == {"ada": 1}
    assert status(client)["status"] == "up to date"
    closed = app.folder / "gate-a"
    closed.touch()
    client.run("projections", "rebuild", "Seller", "--yes")
    eventually(lambda: "has not applied" in str(status(client)["build"]))
    assert status(client)["pending"] == 1
    assert marked_total(client) == (1, "rebuilding")
    closed.unlink()
    assert totals(client) == {"ada": 1}


@pytest.mark.parametrize(
    "command", [["purge", "--type", "Seller", "--yes"], ["actors", "delete", "Seller/ada"]]
)
def test_a_projection_whose_actor_an_operator_deletes_is_marked_also_for_subscribers(app, command):
    client = app.start()
    app.host(Lot={}, Seller=BY_SELLER | {"queries": {"bob": "SELECT price WHERE _key = 'bob'"}})
    client.call("Lot/a/set", seller="ada", price=1)
    assert totals(client) == {"ada": 1}
    live = client.stream("Seller:bob")
    assert not next(live)["partial"]
    client.run(*command)
    assert marked_total(client)[1] == "needs rebuild"
    assert next(live)["incomplete"] == "needs rebuild"
    assert "needs rebuild" in client.attempt("query", "SELECT * FROM Seller").stderr


def test_a_source_with_actions_sends_each_of_their_turns_and_is_not_rebuilt_by_accident(app):
    client = app.start()
    app.host(Lot={}, Seller={"sources": [{"type": "Lot", "source_actions": ["set"]}]})
    for action in ["set", "write", "set", "remove"]:
        client.call(f"Lot/a/{action}", price=1)
    client.run("projections", "list", "--wait")
    assert client.attempt("projections", "rebuild", "Seller", "--yes").returncode != 0
    assert client.states("Seller")["a"]["changes"] == 2


def test_a_projection_can_query_its_own_type_during_its_build(app):
    client = app.start()
    app.host(Lot={})
    client.call("Lot/a/set", seller="ada", price=1)
    app.host(Seller=BY_SELLER | {"queries": {"all": "SELECT _key WHERE :k IS NULL OR _key = :k"}})
    assert client.call("Seller:all")["rows"] == [{"key": "ada"}]
