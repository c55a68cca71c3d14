"""The stores that earlier releases wrote can be indexed."""

import contextlib
import sqlite3
import subprocess
from pathlib import Path

import pytest

from deployment import ENCRYPTED, SCRIPTS, Deployment
from processes import ROOT, TIMEOUT, eventually
from write_archive import TYPES

HOST = """
import asyncio
from callboard import Context, JsonActor, action, serve

class Counter(JsonActor[int], indexes={"byTotal": "_state plaintext"}):
    @action()
    async def add(self, ctx: Context[int], amount: int) -> None:
        ctx.state += amount
        ctx.append_log(amount)

asyncio.run(serve(Counter))
"""
ARCHIVES = [
    "26fb2f1-sqlite",
    "26fb2f1-postgres",
    "d9b5258e-sqlite",
    "d9b5258e-encrypted",
    "d9b5258e-postgres",
    "d9b5258e-mysql",
]


def unpack(app, archive):
    data = app.folder / "node0"
    data.mkdir()
    subprocess.run(
        ["tar", "-xzf", ROOT / f"tests/tests/it/upgrade/{archive}.tar.gz", "-C", data], check=True
    )
    return data


def stored_entries(data: Path) -> set[tuple]:
    store = f"file:{data}/store.db?mode=ro"
    with contextlib.closing(sqlite3.connect(store, uri=True)) as database:
        return set(database.execute("SELECT * FROM index_entry"))


def test_the_indexes_projections_and_logs_of_b6d9f6c4_keep_working(app):
    data = unpack(app, "b6d9f6c4-queries")
    # The change in the archive's outbox would have passed its delivery time limit by now.
    app.set_clock((data / "store.db-wal").stat().st_mtime + 60)
    client = app.start()
    assert client.query_once("Lot:cheap")["rows"] == [{"key": "b"}, {"key": "a"}]
    assert client.log("Lot/a") == [(2, "two"), (3, "three")]
    # That release skipped a change of this projection, and did not mark it.
    eventually(lambda: client.page("SELECT _key FROM Whole").get("incomplete") == "needs rebuild")
    app.host(**TYPES)
    client.run("projections", "list", "Seller", "--wait")
    assert client.rows("SELECT _key, price FROM Seller") == [{"key": "ada", "price": 12}]
    client.run("projections", "rebuild", "Whole", "--yes")
    client.run("projections", "list", "--wait")
    assert client.rows("SELECT SUM(price) FROM Whole") == [{"sum": 12}]
    # After SIGKILL, libfaketime would leave its shared memory behind.
    app.nodes[0].process.terminate()
    app.nodes[0].process.wait(TIMEOUT)


def test_the_actors_of_b6d9f6c4_have_times_and_need_no_index_build(app: Deployment) -> None:
    unpack(app, "b6d9f6c4-queries")
    entries = stored_entries(app.folder / "node0")
    client = app.start()
    app.host(**TYPES)
    assert [index["ready"] for index in client.run("indexes", "list")["items"]] == [True]
    cheap = client.explain("SELECT _key FROM Lot ORDER BY price")
    assert [read["index"] for read in cheap["plan"]["reads"]] == ["byPrice"]
    assert client.rows("SELECT COUNT(*), SUM(price) FROM Lot") == [{"count": 2, "sum": 12}]
    assert stored_entries(app.nodes[0].data) == entries

    times = "SELECT _created AS created, _updated AS updated FROM Lot WHERE _key = 'a'"
    [first] = client.rows(times)
    assert (first["created"], bool(first["updated"])) == (None, True)
    client.call("Lot/a/set", log=["a commit that keeps the state"])
    app.restart(app.nodes[0])
    assert client.rows(times) == [first]
    client.call("Lot/a/set", price=11)
    [changed] = client.rows(times)
    assert (changed["created"], changed["updated"] > first["updated"]) == (None, True)


@pytest.mark.parametrize("archive", ARCHIVES)
def test_a_store_of_a_release_can_be_indexed(app, archive):
    data = unpack(app, archive)
    if archive.endswith("postgres"):
        url, _ = app.use_database("postgres")
        subprocess.run(
            ["psql", "-qv", "ON_ERROR_STOP=1", "-f", data / "store.sql", url], check=True
        )
    elif archive.endswith("mysql"):
        _, folder = app.use_database("mariadb")
        subprocess.run(
            [*SCRIPTS["mariadb"], "sql", folder, f"USE callboard;\nsource {data}/store.sql"],
            check=True,
        )
    client = app.start(**(ENCRYPTED if archive.endswith("encrypted") else {}))
    # Some archives have a rollout that gives all actors to v2 and v3.
    app.run_host("-c", HOST, version="v2")
    ranked = "FROM Counter WHERE _state > 0 ORDER BY _state DESC"
    assert client.keys(ranked) == ["a", "Zoë 🎭", "b"]
    client.send("/Counter/b/add", 100)
    assert client.keys(ranked) == ["b", "a", "Zoë 🎭"]
    assert client.log("Counter/b") == [(1, 100)]
