"""A SQLite file that is restored or replaced while its node runs."""

import contextlib
import sqlite3

import pytest

from deployment import CallError
from processes import TIMEOUT, eventually

BY_SELLER = {"sources": [{"type": "Lot", "key": "seller", "fields": ["price"]}]}


def copy_database(source, target):
    with (
        contextlib.closing(sqlite3.connect(source, timeout=TIMEOUT)) as reader,
        contextlib.closing(sqlite3.connect(target, timeout=TIMEOUT)) as writer,
    ):
        reader.backup(writer)


def stored_mark(app):
    return (app.nodes[0].data / "control" / "store-mark.json").read_text()


def start_with_backup(app):
    """Returns the store's path, and that of a backup which lacks the second lot."""
    client = app.start()
    app.host(Lot={}, Seller=BY_SELLER)
    client.call("Lot/a/set", seller="ada", price=1, log=["kept"])
    client.run("projections", "list", "--wait")
    store = app.nodes[0].data / "store.db"
    backup = app.folder / "backup.db"
    copy_database(store, backup)
    # The first advance may have committed before the backup.
    for _ in range(2):
        before = stored_mark(app)
        client.call("Lot/b/set", seller="ada", price=2, title=before)
        eventually(lambda before=before: stored_mark(app) != before)
    client.run("projections", "list", "--wait")
    return store, backup


def test_the_first_result_after_a_restore_is_marked(app):
    store, backup = start_with_backup(app)
    copy_database(backup, store)

    def first_page():
        with contextlib.suppress(CallError):
            return app.client.page("SELECT SUM(price) FROM Seller")

    assert eventually(first_page)["incomplete"] == "needs rebuild"
    app.client.run("projections", "rebuild", "Seller", "--yes")
    app.client.run("projections", "list", "--wait")
    assert app.client.rows("SELECT SUM(price) FROM Seller") == [{"sum": 1}]


def test_an_idle_node_notices_a_restore(app):
    store, backup = start_with_backup(app)
    copy_database(backup, store)
    eventually(lambda: "DATABASE_RESTORED" in str(app.client.run("cluster", "status")))
    assert set(app.client.states("Lot")) == {"a"}


def test_a_follower_does_not_resume_behind_the_end_of_a_restored_log(app):
    store, backup = start_with_backup(app)
    app.client.call("Lot/a/set", log=["lost", "lost"])
    copy_database(backup, store)
    eventually(lambda: "DATABASE_RESTORED" in str(app.client.run("cluster", "status")))
    with pytest.raises(CallError, match="ends at position 1"):
        next(app.client.stream("Lot/a/:log?after=3"))
    assert next(app.client.stream("Lot/a/:log?after=1"))["entries"] == []


@pytest.mark.parametrize("change", ["replace", "delete"])
def test_a_node_exits_if_its_file_is_gone(app, capfd, change):
    store, backup = start_with_backup(app)
    if change == "replace":
        backup.replace(store)
    else:
        store.unlink()
    assert app.nodes[0].process.wait(TIMEOUT) == 1
    assert "moved, deleted or replaced" in capfd.readouterr().err


def test_a_node_whose_write_ahead_log_is_deleted_exits_and_keeps_its_data(app):
    client = app.start()
    app.host(Lot={})
    client.call("Lot/a/set", price=1)
    node = app.nodes[0]
    for name in ("store.db-wal", "store.db-shm"):
        (node.data / name).unlink()
    assert node.process.wait(TIMEOUT) == 1
    app.launch(node)
    assert client.states("Lot") == {"a": {"price": 1}}


def test_a_node_reports_a_row_that_the_database_has_lost(app, capfd):
    client = app.start()
    app.host(Lot={})
    client.call("Lot/a/set", price=1)
    store = sqlite3.connect(app.nodes[0].data / "store.db", timeout=TIMEOUT)
    with contextlib.closing(store), store:
        assert store.execute("DELETE FROM actors").rowcount == 1
    client.call("Lot/a/set", price=2)
    logged = []

    def reports():
        logged.append(capfd.readouterr().err)
        return [line for line in "".join(logged).splitlines() if "lost committed revisions" in line]

    eventually(reports)
    assert len(reports()) == 1
    assert "default/Lot/a" in reports()[0]
