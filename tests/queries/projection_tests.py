"""Projections on one node."""

import shutil

import pytest

from deployment import CallError
from processes import eventually, kill_tree, run

BY_SELLER = {"sources": [{"type": "Lot", "key": "seller", "fields": ["price"]}]}


def totals(client, actor_type="Seller"):
    client.run("projections", "list", "--wait")
    states = client.states(actor_type)
    assert not any("gaps" in state for state in states.values())
    return {key: state["price"] for key, state in states.items()}


def status(client):
    return client.run("projections", "list", "Seller")["items"][0]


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
    assert "cycle" in app.rejection(Lot={"sources": [{"type": "Copy"}]})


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
    source = status(client)
    assert (source["pending"], source["lagMs"] > 0) == (5, True)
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
    early = client.attempt("query", "SELECT SUM(price) FROM Seller", "--timeout", "5s")
    assert early.returncode != 0, early.stdout
    app.host(Seller=by_buyer)
    assert client.rows("SELECT SUM(price) FROM Seller") == [{"sum": 2}]
    assert totals(client) == {"bob": 2}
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
    client.run("projections", "rebuild", "Seller", "--yes")
    client.call("Lot/a/set", price=3)
    assert totals(client) == {"ada": 3}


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
    app.load("Lot", {"b": {"seller": "ada", "text": "x" * 1_100_000}})
    eventually(lambda: status(client)["deadLetters"] == 2)
    letters = client.run("dead-letters", "list")["items"]
    assert "Limit the source to the fields" in str(letters)
    retried = client.attempt("dead-letters", "retry", letters[0]["id"])
    assert "projections rebuild Seller" in retried.stdout + retried.stderr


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
