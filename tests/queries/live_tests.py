"""Live queries run when their result may have changed, and at no other time."""

import itertools
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import SECURED, CallError, Deployment
from processes import eventually, kill_tree, request
from subscription import Subscription

TICKET = {
    "indexes": {
        "byRequester": "requester, due timestamp",
        "byAssignee": "assignee",
        "text": "requester, title words",
    },
    "queries": {
        "own": "SELECT _key WHERE requester = :who",
        "mine": "SELECT _key WHERE requester = :who OR assignee = :who",
        "found": "SELECT _key WHERE requester = :who AND SEARCH(title, 'jam')",
        "number": "SELECT COUNT(*) WHERE requester = :who",
        "agent": "SELECT Agent.name AS name JOIN Agent ON assignee WHERE requester = :who",
        "overdue": "SELECT _key WHERE requester = :who AND due < :now",
        "upcoming": "SELECT _key WHERE requester = :who AND due > :now",
        "recent": "SELECT COUNT(*) WHERE requester = :who "
        "AND due BETWEEN :now - INTERVAL 2 SECONDS AND :now",
        "total": "SELECT SUM(price) WHERE requester = :who",
    },
}
# Longer than the interval of the refreshes while a node is unreachable.
IDLE_SECONDS = 12
# Makes a commit with index entries wait after its node has sent COMMIT, until the lock is released.
PAUSE_COMMITS = """
CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
CREATE CONSTRAINT TRIGGER pause AFTER INSERT ON index_entry INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION pause();
SELECT 1 FROM pg_advisory_lock(1);
"""


def subscribe(app: Deployment, name: str, who: str = "ada") -> Subscription:
    return app.enter_context(Subscription(app.client, f"/Ticket:{name}", who=who))


def in_seconds(seconds: float) -> int:
    return round((time.time() + seconds) * 1000)


def test_idle_live_queries_run_only_after_a_commit_that_concerns_them(app: Deployment) -> None:
    app.use_database("postgres")
    client = app.start(3)
    app.host(Ticket=TICKET, Agent={})
    client.run("indexes", "list", "--wait")
    client.call("Agent/eve/set", name="Eve")
    ticket = {"requester": "ada", "assignee": "eve", "title": "jam", "due": in_seconds(3600)}
    client.call("Ticket/a/set", **ticket)
    live = {name: subscribe(app, name) for name in TICKET["queries"]}
    log = app.enter_context(Subscription(client, "/Ticket/a/:log?deletions=true"))

    def reads() -> float:
        return sum(node.metric("callboard_reads_total") for node in app.nodes)

    # When each value of the metric was first seen. A machine that stalls looks like a failed
    # node, which runs all queries again, so any one period without a read is enough.
    first_seen: dict[float, float] = {}
    numbers = itertools.count()

    def is_idle_despite_other_commits() -> bool:
        number = next(numbers)
        other = f"user{number % 50}"
        changed = {"requester": other, "assignee": other, "due": number, "log": [number]}
        client.call(f"Ticket/{number % 70}/set", **ticket | changed)
        client.call(f"Agent/{other}/set", name=number)
        now = time.monotonic()
        return now - first_seen.setdefault(reads(), now) > IDLE_SECONDS

    eventually(is_idle_despite_other_commits)
    print(f"callboard_reads_total, with the time of each change: {first_seen}")
    assert min(first_seen) > len(live)

    client.call("Agent/eve/set", name="Eva")
    live["agent"].expect([{"name": "Eva"}])
    client.call("Agent/eve/remove")
    live["agent"].expect([{"name": None}])
    client.call("Agent/eve/set", name="Eve")
    live["agent"].expect([{"name": "Eve"}])
    client.call("Ticket/b/set", assignee="ada")
    live["mine"].wait(lambda page: len(page["rows"]) == 2)
    client.call("Ticket/a/set", title="fixed", log=["fixed"])
    live["found"].expect([])
    log.wait(lambda page: page["entries"])
    client.call("Ticket/a/set", requester="bob")
    live["number"].expect([{"count": 0}])


def test_rows_enter_and_leave_when_a_comparison_with_the_time_changes(app: Deployment) -> None:
    client = app.start()
    app.host(Ticket=TICKET, Agent={})
    client.run("indexes", "list", "--wait")
    overdue, upcoming, recent = (subscribe(app, it) for it in ["overdue", "upcoming", "recent"])
    client.call("Ticket/later/set", requester="ada", due=in_seconds(3600))
    due = in_seconds(3)
    client.call("Ticket/soon/set", requester="ada", due=due)
    upcoming.wait(lambda page: len(page["rows"]) == 2)
    overdue.expect_keys("soon")
    assert in_seconds(0) >= due
    upcoming.expect_keys("later")
    eventually(lambda: len(recent.pages) == 3)
    assert [page["rows"][0]["count"] for page in recent.pages] == [0, 1, 0]


def test_a_changed_access_rule_changes_a_live_result_without_a_commit(app: Deployment) -> None:
    admin = app.start(**SECURED)
    app.host(Ticket=TICKET, Agent={})
    app.load("Ticket", {key: {"requester": "ada"} for key in "abc"})
    ada = admin.create_user("ada", "caller", "--on", "Ticket/a")
    with Subscription(ada, "/Ticket:own", who="ada") as live:
        live.expect_keys("a")
        admin.run("access", "allow", "key:ada", "caller", "Ticket/c")
        live.expect_keys("a", "c")
        admin.run("access", "deny", "key:ada", "caller", "Ticket/a")
        live.expect_keys("c")


def test_a_live_query_follows_a_replaced_index_and_a_replaced_text(app: Deployment) -> None:
    client = app.start()
    cheap = "SELECT _key WHERE status = 'open' ORDER BY price"
    host = app.host(Lot={"indexes": {"a": "status, price"}, "queries": {"cheap": cheap}})
    app.load("Lot", {price: {"status": "open", "price": price} for price in ["9", "10"]})
    with Subscription(client, "/Lot:cheap") as live:
        live.expect_keys("10", "9")
        typed = {"indexes": {"a": "status nocase, price decimal"}}
        host = app.host(host, Lot=typed | {"queries": {"cheap": cheap}})
        live.expect_keys("9", "10")
        client.run("indexes", "prune", "Lot")
        client.call("Lot/8/set", status="OPEN", price="8")
        live.expect_keys("8", "9", "10")
        app.host(host, Lot=typed | {"queries": {"cheap": f"{cheap} DESC"}})
        live.expect_keys("10", "9", "8")


def test_a_commit_whose_node_dies_before_it_notifies_reaches_a_subscriber(app: Deployment) -> None:
    url, _ = app.use_database("postgres")
    client = app.start(3)
    app.host(Ticket=TICKET, Agent={})
    client.run("indexes", "list", "--wait")
    victim = app.nodes[-1]
    members = client.run("cluster", "status")["nodes"]
    [victim_id] = [it["nodeId"] for it in members if it["address"] == victim.address]

    def is_at_victim(key: str) -> bool:
        client.call(f"Ticket/{key}/set", requester="bob")
        return client.run("actors", "get", f"Ticket/{key}")["shard"]["nodeId"] == victim_id

    key = next(filter(is_at_victim, map(str, range(200))))
    live = subscribe(app, "own")
    psql = app.spawn("psql", "-qAt", url, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def ask(sql: str) -> int:
        print(sql, file=psql.stdin, flush=True)
        return int(psql.stdout.readline())

    ask(PAUSE_COMMITS)
    with ThreadPoolExecutor() as pool:
        # The call is not retried, because a second commit would notify the subscriber.
        url = f"http://{victim.address}/v1/default/Ticket/{key}/set"
        pool.submit(request, url, b'{"requester": "ada"}')
        waiting = "SELECT COUNT(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted;"
        eventually(lambda: ask(waiting))
        kill_tree(victim.process)
    ask("SELECT pg_advisory_unlock(1)::int;")
    live.expect_keys(key)
    for number in range(10):
        client.call(f"Ticket/new{number}/set", requester="ada")
        live.wait(lambda page, count=number + 2: len(page["rows"]) == count)


def test_a_live_sum_leaves_out_a_value_that_is_not_a_number_and_recovers(app: Deployment) -> None:
    client = app.start()
    total = {"total": TICKET["queries"]["total"]}
    # Only the second type can compute the sum from its index.
    indexes = {"Ticket": "requester", "Covered": "requester, price"}
    app.host(**{name: {"indexes": {"a": it}, "queries": total} for name, it in indexes.items()})
    for name in indexes:
        client.call(f"{name}/good/set", requester="ada", price=5)
        live = app.enter_context(Subscription(client, f"/{name}:total", who="ada"))
        client.call(f"{name}/wrong/set", requester="ada", price="free")
        marked = live.wait(lambda page: page["partial"])
        assert (marked["rows"], marked["incomplete"]) == ([{"sum": 5}], "not a number")
        with pytest.raises(CallError, match="wrong"):
            client.call(f"{name}:total", who="ada")
        client.call(f"{name}/good/set", price=6)
        assert live.expect([{"sum": 6}])["partial"]
        client.call(f"{name}/wrong/set", price=0)
        corrected = live.wait(lambda page: not page["partial"])
        assert (corrected["rows"], corrected.get("incomplete")) == ([{"sum": 6}], None)


def test_a_list_has_more_rows_than_a_page_and_fails_at_its_limits(app: Deployment) -> None:
    client = app.start()
    queries = {"keys": "SELECT _key ORDER BY rank", "whole": "SELECT * ORDER BY rank"}
    app.host(Row={"indexes": {"a": "rank"}, "queries": queries})
    keys = [str(number) for number in range(1200)]
    app.load("Row", {key: {"rank": int(key)} for key in keys})
    with Subscription(client, "/Row:keys?listSize=1200") as live:
        assert live.expect_keys(*keys)["nextCursor"] is None
        client.call("Row/last/set", rank=5000)
        live.wait(lambda page: page["nextCursor"])
        client.call("Row/first/set", rank=-1)
        page = live.expect_keys("first", *keys[:-1])
        assert sum(len(change["insert"]) for change in page["changes"]) == 1
    rest = client.call("Row:keys", listSize=20_000, cursor=page["nextCursor"])
    assert (rest["rows"], rest["nextCursor"]) == ([{"key": "1199"}, {"key": "last"}], None)

    with pytest.raises(CallError, match="INVALID_ARGUMENT"):
        client.call("Row:keys", listSize=5, pageSize=5)
    with pytest.raises(CallError, match=r"INVALID_ARGUMENT.*20,?000"):
        client.call("Row:keys", listSize=20_001)
    app.load("Row", {f"big{n}": {"rank": -2, "text": "x" * 1_000_000} for n in range(4)})
    assert len(client.call("Row:whole", listSize=3)["rows"]) == 3
    with pytest.raises(CallError, match=r"PAYLOAD_TOO_LARGE.*3670016"):
        client.call("Row:whole", listSize=4)
