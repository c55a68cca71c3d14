"""Indexes, queries and live queries on one node."""

import contextlib
import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import ENCRYPTED, SECURED, CallError
from processes import eventually, kill_tree, run

LOT = {
    "indexes": {"byStatus": "status, price", "bySeller": "seller", "byRegion": "_tags.region"},
    "queries": {
        "open": "SELECT _key, price WHERE status = 'open' ORDER BY price",
        "total": "SELECT COUNT(*), SUM(price) WHERE status = 'open'",
        "mine": "SELECT _key WHERE seller = :subject",
    },
}
OPEN = "FROM Lot WHERE status = 'open' ORDER BY price"


def stored_entries(app):
    store = f"file:{app.nodes[0].data}/store.db?mode=ro"
    with contextlib.closing(sqlite3.connect(store, uri=True)) as database:
        return [value for (value,) in database.execute("SELECT value FROM index_entry")]


def test_every_way_of_changing_an_actor_updates_its_entries(app):
    client = app.start()
    host = app.host(Lot=LOT)
    for price, key in enumerate("abcd"):
        client.call(f"Lot/{key}/set", status="open", price=price, tags={"region": key})
    client.call("Lot/a/set", status="sold")
    client.call("Lot/b/remove")
    with pytest.raises(CallError):
        client.call("Lot/e/set", status="open", fail=True)
    app.stop(host)
    assert client.keys(OPEN) == ["c", "d"]
    assert client.keys("FROM Lot WHERE _tags.region IN ('b', 'c')") == ["c"]
    client.run("actors", "restore", "Lot/a", "--revision", 1)
    app.load("Lot", {"d": {"status": "open", "price": -1}, "f": {"status": "open", "price": 9}})
    assert client.keys(OPEN) == ["d", "a", "c", "f"]
    client.run("purge", "--type", "Lot", "--key", "c", "--yes")
    assert client.keys(OPEN) == ["d", "a", "f"]
    assert len(stored_entries(app)) == 3 * len(LOT["indexes"])


@pytest.mark.parametrize("settings", [{}, ENCRYPTED], ids=["plain", "encrypted"])
def test_a_restored_backup_has_its_indexes_and_logs_without_a_host(app, settings):
    client = app.start(**settings)
    app.host(Lot=LOT)
    client.call("Lot/a/set", status="open", price=1, log=["one", "two"])
    client.run("backup", "--full", app.folder / "backup")
    restored = run(
        "restore", app.folder / "backup", "--data", app.folder / "new0", env=app.environment()
    )
    assert restored.returncode == 0, restored.stderr
    client = app.start(data="new")
    assert client.call("Lot:open")["rows"] == [{"key": "a", "price": 1}]
    assert client.log("Lot/a") == [(1, "one"), (2, "two")]


def test_a_migrated_state_is_indexed_by_its_new_fields_once_it_is_stored(app):
    client = app.start()
    old = app.host(Lot=LOT)
    client.call("Lot/a/set", status="open", cost=7)
    app.host(old, Lot=LOT | {"state_version": 2})
    priced = "FROM Lot WHERE status = 'open' AND price = 7"
    remaining = "FROM Lot WHERE status = 'open' AND price IS NULL"
    # A turn that changes nothing does not store the migrated state.
    client.call("Lot/a/set")
    assert (client.keys(priced), client.keys(remaining)) == ([], ["a"])
    client.call("Lot/a/set", migrated=True)
    assert (client.keys(priced), client.keys(remaining)) == (["a"], [])


def test_a_missing_index_a_spent_budget_and_a_bad_cursor_are_never_silent(app):
    client = app.start()
    assert "colour" in app.rejection(Lot={"queries": {"red": "SELECT * WHERE colour = 'red'"}})
    host = app.host(Lot=LOT)
    app.load("Lot", {f"{n:03}": {"status": "open", "price": n, "n": n} for n in range(300)})
    with pytest.raises(CallError, match=r"INDEX_REQUIRED.*colour"):
        client.page("SELECT * FROM Lot WHERE colour = 'red'")
    with pytest.raises(CallError, match=r"INVALID_QUERY.*line 2, column 9"):
        client.page("SELECT * FROM Lot\nWHERE a ? 1")
    with pytest.raises(CallError, match="SCAN_BUDGET_EXCEEDED"):
        client.page("SELECT SUM(n) FROM Lot", scanBudget=100)
    rare = "FROM Lot WHERE status = 'open' AND n = 250"
    assert client.page(f"SELECT * {rare}", scanBudget=100)["partial"]
    assert client.keys(rare, scanBudget=100) == ["250"]

    cursor = client.page(f"SELECT * {OPEN}")["nextCursor"]
    for sql, forged in [(f"SELECT * {OPEN}", cursor[::-1]), (f"SELECT * {rare}", cursor)]:
        with pytest.raises(CallError, match="INVALID_CURSOR"):
            client.page(sql, cursor=forged)
    app.host(host, Lot={"indexes": {"byStatus": "status, price, n"}})
    assert client.page(f"SELECT * {OPEN}", cursor=cursor)["rows"][0]["key"] == "100"
    client.run("indexes", "prune", "Lot")
    with pytest.raises(CallError, match="INVALID_CURSOR"):
        client.page(f"SELECT * {OPEN}", cursor=cursor)


def test_a_node_runs_as_many_queries_at_once_as_its_setting_allows(app):
    url, _ = app.use_database("postgres")
    client = app.start(LIMITS__CONCURRENT_QUERIES="8")
    app.host(Lot=LOT)
    client.call("Lot/a/set", status="open", price=1)
    client.run("indexes", "list", "--wait")
    psql = app.spawn("psql", "-qAt", url, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(sql):
        print(sql, file=psql.stdin, flush=True)
        return int(psql.stdout.readline())

    ask("BEGIN; LOCK TABLE index_entry; SELECT 1;")
    with ThreadPoolExecutor(12) as pool:
        pages = [pool.submit(client.query_once, "Lot:open") for _ in range(12)]
        eventually(lambda: ask("SELECT COUNT(*) FROM pg_locks WHERE NOT granted;") == 8)
        ask("COMMIT; SELECT 1;")
        assert [len(page.result()["rows"]) for page in pages] == [1] * 12


def test_an_encrypted_store_has_only_the_fields_marked_plaintext(app):
    client = app.start(**ENCRYPTED)
    ordered = {"indexes": {"a": "email"}, "queries": {"all": "SELECT * ORDER BY email"}}
    assert "plaintext" in app.rejection(User=ordered)
    app.host(User={"indexes": {"a": "email", "b": "city plaintext"}})
    client.call("User/a/set", email="secret@example.com", city="Timbuktu", log=["secret entry"])
    assert client.keys("FROM User WHERE email = 'secret@example.com'") == ["a"]
    assert client.keys("FROM User WHERE city > 'S'") == ["a"]
    stored = b"".join(path.read_bytes() for path in app.nodes[0].data.glob("store.db*"))
    assert (b"Timbuktu" in stored, b"secret" in stored) == (True, False)


def test_encrypting_an_existing_store_replaces_its_readable_entries(app):
    client = app.start()
    app.host(User={"indexes": {"a": "email"}})
    client.call("User/a/set", email="secret@example.com")
    assert b"secret" in b"".join(stored_entries(app))
    kill_tree(app.nodes[0].process)
    app.settings |= ENCRYPTED
    app.launch(app.nodes[0])
    eventually(lambda: b"secret" not in b"".join(stored_entries(app)))
    assert client.keys("FROM User WHERE email = 'secret@example.com'") == ["a"]


def test_rules_apply_to_rows_counts_live_results_and_logs(app):
    admin = app.start(**SECURED)
    app.host(Lot=LOT, Audit={"log": {"internal": True}})
    user = admin.create_user
    ada, bob = user("ada", "caller"), user("bob", "caller")
    north, viewer = (
        user("north", "caller", "--on", "Lot/n*"),
        user("viewer", "viewer", "--on", "Lot/s*"),
    )
    guest = user("guest", "caller", "--on", "Lot", "--action", "total")
    admin.call("Lot/n1/set", status="open", price=1, seller="ada", log=["n"])
    admin.call("Lot/s1/set", status="open", price=2, seller="bob", log=["s"])
    assert north.call("Lot:total")["rows"] == [{"count": 1, "sum": 1}]
    assert guest.call("Lot:total")["rows"] == [{"count": 2, "sum": 3}]
    assert viewer.keys(OPEN) == ["s1"]
    assert (north.log("Lot/n1"), viewer.log("Lot/s1")) == ([(1, "n")], [(1, "s")])
    for forbidden in [
        lambda: guest.call("Lot:open"),
        lambda: ada.keys(OPEN),
        lambda: viewer.call("Lot/s1/set"),
        lambda: north.log("Lot/s1"),
        lambda: guest.log("Lot/s1"),
        lambda: ada.log("Audit/a"),
    ]:
        with pytest.raises(CallError, match="PERMISSION_DENIED"):
            forbidden()
    assert "PERMISSION_DENIED" in str(viewer.attempt("invoke", "Lot/s1", "set", "-d", "{}"))
    with pytest.raises(CallError, match="subject"):
        ada.call("Lot:mine", subject="bob")

    own = [ada.watch("Lot:mine"), bob.watch("Lot:mine")]
    assert [next(rows) for rows in own] == [[{"key": "n1"}], [{"key": "s1"}]]
    totals = [who.watch("Lot:total") for who in (ada, bob, north)]
    assert [next(rows)[0]["sum"] for rows in totals] == [3, 3, 1]
    admin.run("access", "deny", "key:bob", "caller", "Lot/n*")
    admin.run("access", "deny", "key:north", "caller", "Lot", "--action", "total")
    admin.call("Lot/n1/set", price=10)
    assert [next(rows)[0]["sum"] for rows in totals[:2]] == [12, 2]
    with pytest.raises(CallError, match="PERMISSION_DENIED"):
        next(totals[2])


def test_a_live_query_reports_rows_that_enter_change_move_and_leave(app):
    client = app.start()
    app.host(Lot=LOT)
    live = client.watch("Lot:open?pageSize=2")
    assert next(live) == []
    for key, fields, expected in [
        ("a", {"status": "open", "price": 5}, "a5"),
        ("b", {"status": "open", "price": 3}, "b3 a5"),
        ("c", {"status": "open", "price": 1}, "c1 b3"),
        ("c", {"price": 4}, "b3 c4"),
        ("b", {"status": "sold"}, "c4 a5"),
    ]:
        client.call(f"Lot/{key}/set", **fields)
        assert " ".join(f"{row['key']}{row['price']}" for row in next(live)) == expected
    app.nodes[0].process.terminate()
    with pytest.raises(CallError, match="SHUTTING_DOWN"):
        next(live)
