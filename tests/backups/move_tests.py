"""Moves of the store under a numbered load, with kills in each phase."""

import contextlib
import os
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest

from backed_up import HOST
from deployment import ENCRYPTED, Client, Deployment
from ledger import Load
from processes import ROOT, TIMEOUT, eventually, kill_tree, request
from relays import DatabaseRelay

# What a node first sends to the new database in each phase. The last one follows the commit point.
BEFORE_HOLD = {
    "preparing": b"CREATE TABLE",
    "copying": b"INSERT INTO actors",
    "catching up": b"DELETE FROM actors",
    "verifying": b'"deleted" FROM "actors"',
}
AFTER_HOLD = {"switching": b"mark_1", "switched": b"mark_0"}


@pytest.fixture
def database(tmp_path):
    """Starts a server, and returns its URL."""
    with Deployment(tmp_path) as servers:
        yield lambda kind="postgres": servers.use_database(kind)[0]


@pytest.fixture
def relay(database):
    direct = database()
    address = urlsplit(direct).netloc.rpartition("@")[2]
    with DatabaseRelay(address) as running:
        running.url = direct.replace(address, running.address).split("?")[0] + "?sslmode=disable"
        yield running


def store(node):
    return Client([node.address]).run("store", "status")


@contextlib.contextmanager
def moving_until(app, relay, phase):
    if phase in AFTER_HOLD:
        app.client.run("store", "move", "--hold", relay.url)
    with relay.holding((BEFORE_HOLD | AFTER_HOLD)[phase]) as held:
        command = app.spawn(*app.command_line("store", "move", relay.url))
        held()
        yield command
    kill_tree(command)


@pytest.mark.parametrize("restarts", [False, True], ids=["prepared", "standalone"])
def test_from_sqlite_to_postgres_and_then_to_three_nodes(database, app, directory, restarts):
    url = database()
    cluster = {"CLUSTER__BOOTSTRAP_EXPECT": "1", "CLUSTER__SECRET": uuid.uuid4().hex}
    settings = {"BACKUP__WAIT_FOR_UPLOAD": "true"} if restarts else cluster
    client = app.begin(directory, **settings, **ENCRYPTED)
    app.load("Note", {f"k{n}": {"n": n} for n in range(9_000)})
    with Load(list(client.addresses)) as load:
        load.advance(40)
        moved = client.run("store", "move", url)
        assert moved["move"]["rowsVerified"] > 9_000
        assert "store.url" in app.problem("STORE_URL_OUTDATED")
        load.advance()
        eventually(lambda: app.command("backup", "list")["items"][-1]["backup"] == "full")
        last = app.command("backup", "list")["items"][0]["to"]
        assert app.command("backup", "verify", "--at", last)["actors"] > 9_000

        app.settings |= cluster | {"STORE__URL": url}
        if restarts:
            app.stop_node()
            app.launch(app.node)
            assert not app.problem("STORE_URL_OUTDATED")
        app.settings |= {"CLUSTER__BOOTSTRAP_EXPECT": "0", "CLUSTER__PEERS": app.node.peer}
        app.nodes += [app.new_node(), app.new_node()]
        app.launch(*app.nodes[1:])
        client.addresses += [node.address for node in app.nodes[1:]]
        app.run_host(HOST)
        status = ["cluster", "status"]
        eventually(lambda: all(it["shardsOwned"] for it in client.run(*status)["nodes"]))
        load.advance(40)
        load.check_complete(client)
    assert len(client.states("Note")) == 9_000
    calls = sum(map(len, load.acknowledged.values()))
    print(f"RESULT: {calls} calls, the longest took {load.longest:.2f} s")


def test_a_cluster_moves_between_servers_of_every_kind(database, app):
    client = app.begin(count=3, STORE__URL=database())
    states = {key: {"key": key} for key in ("a", "A", "a ", "é", "é", "🙂", "'; --", "?$1\\")}
    states["large"] = {"text": os.urandom(900_000).hex()}
    app.load("Note", states)
    retried = (f"http://{app.node.address}/v1/default/Ledger/once/add", b"1")
    assert request(*retried, {"Idempotency-Key": "once"}) == (200, b"1\n")
    for _ in range(40):
        request(*retried, {"Idempotency-Key": uuid.uuid4().hex})
    urls = [database(kind) for kind in ("mariadb", "mysql", "postgres")]
    # The next move must delete this copy.
    client.run("store", "move", "--hold", urls[0])
    Client([app.nodes[2].address]).run("store", "move", "--abandon")
    eventually(lambda: all(store(it)["move"]["phase"] == "ABANDONED" for it in app.nodes))
    with Load(client.addresses) as load:
        for url in urls:
            load.advance()
            client.run("store", "move", "--hold", url)
            # Any node can end the hold.
            moved = Client([app.nodes[1].address]).run("store", "move", url)["url"]
            assert str(urlsplit(url).port) in moved
            eventually(lambda moved=moved: all(store(it)["url"] == moved for it in app.nodes))
        kill_tree(app.nodes[2].process)
        app.launch(app.nodes[2])
        load.advance()
        load.check_complete(client)
    assert client.states("Note") == states
    assert request(*retried, {"Idempotency-Key": "once"}) == (200, b"1\n")
    assert "was moved to mysql://" in app.refusal(app.new_node())


def test_a_cluster_moves_through_poolers(database, app):
    def pooled(mode):
        host = urlsplit(database()).netloc.rpartition("@")[2]
        command = [ROOT / "tests/scripts/pgbouncer.sh", "run", mode, host]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        pooler = app.enter_context(subprocess.Popen(command, **pipes))
        return f"{pooler.stdout.readline().strip()}?pool_mode={mode}"

    urls = [pooled("transaction"), pooled("session")]
    client = app.begin(count=3, STORE__URL=pooled("session"))
    with Load(client.addresses) as load:
        for url in urls:
            load.advance()
            # These queries open the nodes' remaining connections.
            with ThreadPoolExecutor(12) as pool:
                list(pool.map(client.query_once, ["Ledger:upTo?last=1"] * 60))
            client.run("store", "move", url)
        load.advance()
        load.check_complete(client)


def test_a_single_node_is_killed_in_each_phase(relay, app):
    client = app.begin()
    with Load(client.addresses) as load:
        for phase in BEFORE_HOLD | AFTER_HOLD:
            load.advance()
            with moving_until(app, relay, phase):
                kill_tree(app.node.process)
            app.launch(app.node)
            assert store(app.node)["url"].startswith("postgres") == (phase == "switched"), phase
        load.advance()
        load.check_complete(client)
    assert (app.node.data / "store-move.json").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("victim", [0, 1], ids=["coordinator", "participant"])
def test_the_other_nodes_agree_when_one_is_killed(database, relay, app, victim):
    client = app.begin(count=3, STORE__URL=database())
    others = [node for at, node in enumerate(app.nodes) if at != victim]
    with Load(client.addresses) as load:
        for phase, result in [("copying", "FAILED"), ("switching", "FAILED"), ("switched", "DONE")]:

            def have_ended(result=result):
                return all(store(node)["move"]["phase"] == result for node in others)

            with moving_until(app, relay, phase):
                kill_tree(app.nodes[victim].process)
                if result == "FAILED":
                    eventually(have_ended)
            eventually(have_ended)
            load.advance()
            app.launch(app.nodes[victim])
            for node in app.nodes:
                assert (relay.address in store(node)["url"]) == (result == "DONE")
        load.advance()
        load.check_complete(client)


def test_calls_continue_while_the_new_database_hangs_and_the_move_can_be_abandoned(relay, app):
    client = app.begin()
    with Load(client.addresses) as load:
        with moving_until(app, relay, "switching") as command:
            load.advance()
            assert client.run("store", "move", "--abandon")["move"]["phase"] == "ABANDONED"
            assert command.wait(TIMEOUT) != 0
        load.advance()
        assert store(app.node)["url"].startswith("sqlite:")
        app.settings["STORE__URL"] = relay.url
        assert "did not finish" in app.refusal(app.new_node())

        client.run("store", "move", relay.url)
        assert "already switched" in app.error("store", "move", "--abandon")
        load.advance()
        load.check_complete(client)


def test_a_copy_that_differs_is_not_used(relay, app):
    client = app.begin()
    client.call("Note/a/set", text="right")
    with relay.holding(b"mark_1") as held:
        command = app.spawn(*app.command_line("store", "move", relay.url))
        held()
        change = "UPDATE actors SET state = '{}' WHERE key = 'a'"
        subprocess.run(["psql", relay.url, "-c", change], check=True)
    assert command.wait(TIMEOUT) != 0
    assert "the table actors differs" in store(app.node)["move"]["failure"]
    assert client.states("Note") == {"a": {"text": "right"}}


def test_a_new_database_that_loses_commits_is_not_used(database, app):
    url = database()
    client = app.begin()
    client.call("Note/a/set", text="old")
    client.run("store", "move", "--hold", url)
    assert "already moving" in app.error("store", "move", f"{url}?sslmode=require")

    def psql(script):
        return subprocess.check_output(["psql", url, "-Atc", script], text=True)

    tables = ["store_meta", "actors"]
    psql(";".join(f"CREATE TABLE old_{it} AS TABLE {it}" for it in tables))
    client.call("Note/a/set", text="new")
    eventually(lambda: "new" in psql("SELECT encode(state, 'escape') FROM actors"))
    psql(";".join(f"TRUNCATE {it}; INSERT INTO {it} TABLE old_{it}" for it in tables))
    assert "lost a part of the copy" in eventually(lambda: store(app.node)["move"]["failure"])
    assert client.states("Note") == {"a": {"text": "new"}}


def test_a_database_in_use_or_out_of_reach_is_refused(database, app):
    url = database()
    other = app.start(data="other", STORE__URL=url)
    app.start(STORE__URL="")
    assert "must be empty" in app.error("store", "move", url)
    assert other.run("cluster", "status")["health"]["ready"]
    assert "postgres://" in app.error("store", "move", "sqlite:elsewhere")
    error = app.error("store", "move", f"postgres://me:hunter2@{app.new_node().address}/db")
    assert "refused" in error
    assert "hunter2" not in error
