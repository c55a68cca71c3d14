"""Random queries equal an independent evaluator, under random commits and index changes.

CALLBOARD_QUERIES_ROUNDS sets how often each set of indexes is deployed. CALLBOARD_QUERIES_SEED
repeats the first states and the random choices, but not the timing of concurrent commits.
"""

import contextlib
import functools
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from deployment import ENCRYPTED, ROUNDS, SEED, CallError, Client, Deployment
from evaluator.generator import Generator
from evaluator.model import Model, now
from evaluator.query import Join, Lookup, Order, Query
from evaluator.schema import INDEX_SETS, oversized_ticket, random_ticket
from evaluator.terms import Aggregate, Bucket, Field, both, compare, either, literal, search
from processes import eventually
from subscription import Subscription

# The amount of work for each set of indexes.
QUERIES = 30
CONCURRENT_COMMITS_MIN = 30
CONCURRENT_COMMITS_MAX = 150
SINGLE_COMMITS = 12
AD_HOC_SUBSCRIPTIONS = 5
WRITERS = 2
LIST_SIZE = 2000
# A subscription must hold the whole result, and a grouping by a list can have thousands of rows.
LIVE_SIZE = 20_000


def declared_queries() -> dict[str, Query]:
    """Returns live queries that every set of indexes supports."""
    key = Field("_key")
    count = Aggregate("COUNT")
    is_open = compare(Field("status"), "=", literal("open"))
    is_mine = either(*(compare(Field(it), "=", literal("ada")) for it in ["requester", "assignee"]))
    agent = Join("Agent", "Agent", "assignee")
    team = Join("Team", "Team", "team", agent)
    watcher = Join("Agent", "Watcher", "watchers[]")
    lookups = [Lookup(agent, "name"), Lookup(team, "name"), Lookup(watcher, "name")]
    label = Field("labels[]")
    day = Bucket("day", "due", "Europe/Berlin")
    found = both(search(["title", "body"], literal("pr")), is_open)
    return {
        "found": Query([key, Field("title")], found, by_relevance=True),
        "mine": Query([key, Field("price")], is_mine, order_by=[Order(Field("_created"), "DESC")]),
        "assigned": Query([key, *lookups], is_mine, [agent, team, watcher]),
        "total": Query([count, Aggregate("SUM", "price")], is_open),
        "labels": Query([label, count], is_mine, group_by=[label]),
        "days": Query([day, Aggregate("DISTINCT", "email")], is_open, group_by=[day]),
        "recent": Query([key, Field("_updated")], is_open, order_by=[Order(Field("_updated"))]),
    }


@contextlib.contextmanager
def repeating(*steps: Callable[[], object]) -> Iterator[None]:
    """Repeats each step in its own thread during the block, within the bounds above."""
    stopping = threading.Event()

    def repeat(step: Callable[[], object]) -> None:
        for done in range(CONCURRENT_COMMITS_MAX):
            if done >= CONCURRENT_COMMITS_MIN and stopping.is_set():
                return
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        workers = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stopping.set()
        for worker in workers:
            worker.result()


class Comparison:
    def __init__(self, app: Deployment) -> None:
        self.app = app
        self.rng = Random(SEED)
        self.model = Model(app, Client(app.client.addresses[:1]))
        self.reader = Client(app.client.addresses[-1:])
        self.generator = Generator(self.rng, self.model.actors)
        self.live: list[tuple[Query, Subscription]] = []
        self.seen: Counter[str] = Counter()
        self.host = None

    def deploy(self, indexes: dict[str, str]) -> None:
        queries = {name: query.sql for name, query in declared_queries().items()}
        ticket = {"indexes": indexes, "queries": queries}
        self.host = self.app.host(self.host, Ticket=ticket, Agent={}, Team={})

    def finish_builds(self) -> None:
        self.reader.run("indexes", "list", "--wait")
        eventually(lambda: self.reader.attempt("indexes", "prune", "Ticket").returncode == 0)

    def read(self, query: Query, **size: int) -> list[dict]:
        options = {"parameters": query.parameters, "allowScan": True, **size}
        page = self.app.client.explain(query.sql, **options)
        plan = page["plan"]
        self.seen[plan["method"]] += 1
        self.seen["several reads"] += len(plan["reads"]) > 1
        self.seen["merged"] += len(plan["reads"]) > 1 and bool(query.order_by) and not plan["sorts"]
        self.seen["words"] += any("words" in read["fields"] for read in plan["reads"])
        rows = page["rows"]
        while page["nextCursor"]:
            assert "listSize" not in size or len(page["rows"]) == size["listSize"], query.sql
            page = self.app.client.explain(query.sql, **options, cursor=page["nextCursor"])
            rows += page["rows"]
        assert not page["partial"], query.sql
        return rows

    def check(self, query: Query) -> None:
        actors = self.model.actors
        description = f"{query.sql}\n{query.parameters}"
        start = self.model.earliest_now()
        try:
            rows = self.read(query, listSize=LIST_SIZE)
            # Few pages keep the test fast, because most plans repeat their work for each page.
            size = min(1000, len(rows) // self.rng.randint(2, 4) + 1)
            paged = self.read(query, **{self.rng.choice(["pageSize", "listSize"]): size})
        except CallError as error:
            pytest.fail(f"{description}\n{error}")
        if ":now" in query.sql and query.matches(actors, start) != query.matches(actors, now()):
            return
        for name, result in [("one page", rows), (f"pages of {size}", paged)]:
            difference = query.difference(result, actors, start)
            assert not difference, f"{description}\nIn {name}, {difference}"
        assert paged == rows or not query.by_relevance, description
        self.seen["with rows" if rows else "without rows"] += 1

    def check_live_results(self, cause: str) -> None:
        self.model.read_times()
        for query, subscription in self.live:

            def difference(page: dict, query: Query = query) -> str:
                return query.difference(page["rows"], self.model.actors, now())

            try:
                subscription.wait(lambda page: not difference(page))
            except (AssertionError, CallError) as error:
                stale = difference(subscription.pages[-1])
                pytest.fail(f"{query.sql}\n{query.parameters}\nAfter {cause}: {stale}\n{error}")

    @contextlib.contextmanager
    def watching(self, query: Query, path: str, **argument: object) -> Iterator[None]:
        with Subscription(self.reader, path, listSize=LIVE_SIZE, **argument) as subscription:
            self.live.append((query, subscription))
            yield
            self.live.pop()

    def write_pair(self) -> None:
        """Keeps the agent's `step` equal to the ticket's, or ahead by one."""
        step = self.model.actors["Agent"].get("pair", {}).get("step", 0) + 1
        self.model.write("Agent", "pair", {"step": step})
        self.model.write("Ticket", "!pair", {"step": step, "partner": "pair"})

    def check_pair(self) -> None:
        # The ticket is the first of a scan, which leaves time for commits before the lookup.
        [row] = self.reader.rows(
            "SELECT step, Agent.step AS ahead FROM Ticket JOIN Agent ON partner WHERE step > 0",
            allowScan=True,
        )
        assert row["ahead"] - row["step"] in (0, 1), "the lookup has read another snapshot"

    def change_indexes_under_load(self, indexes: dict[str, str]) -> None:
        writers = [
            functools.partial(self.model.commit, Random(self.rng.random()), slice(n, None, WRITERS))
            for n in range(WRITERS)
        ]
        with repeating(*writers, self.write_pair, self.check_pair):
            self.deploy(indexes)
            self.finish_builds()
        self.check_live_results("concurrent commits")
        self.check_plans()

    def change_indexes_with_oversized_ticket(self, indexes: dict[str, str]) -> None:
        """Every search reads this ticket, which is slow, so it exists only for a few queries."""
        self.model.write("Ticket", "large", oversized_ticket(self.rng))
        self.change_indexes_under_load(indexes)
        self.check_random_queries(QUERIES // 3)
        self.model.load("Ticket", {"large": random_ticket(self.rng)})
        self.check_live_results("the import of a smaller state")

    def commit_one_at_a_time(self) -> None:
        """Checks after each commit, because the next one could hide a lost wake-up."""
        with contextlib.ExitStack() as stack:
            for _ in range(AD_HOC_SUBSCRIPTIONS):
                query = self.generator.query()
                options = {"sql": query.sql, "parameters": query.parameters, "allowScan": True}
                stack.enter_context(self.watching(query, ":query", **options))
            for _ in range(SINGLE_COMMITS):
                self.check_live_results(self.model.commit(self.rng))

    def check_plans(self) -> None:
        """Checks one query for each kind of plan, which the random ones miss with some seeds."""
        count = Aggregate("COUNT")
        is_open = compare(Field("status"), "=", literal("open"))
        label = Field("labels[]")
        counts = [Query([count]), Query([count], is_open), Query([label, count], group_by=[label])]
        for query in [*counts, *declared_queries().values()]:
            self.check(query)

    def check_random_queries(self, count: int) -> None:
        for _ in range(count):
            self.check(self.generator.query())


@pytest.mark.parametrize("store", ["sqlite", "encrypted", "postgres", "mariadb"])
def test_random_and_live_queries_equal_the_evaluator(app: Deployment, store: str) -> None:
    print(f"CALLBOARD_QUERIES_SEED={SEED}")
    if store in ("sqlite", "encrypted"):
        app.start(**(ENCRYPTED if store == "encrypted" else {}))
    else:
        app.use_database(store)
        app.start(3)
    comparison = Comparison(app)
    comparison.deploy(INDEX_SETS[-1])
    comparison.model.populate(comparison.rng)
    comparison.write_pair()
    comparison.finish_builds()
    for name, query in declared_queries().items():
        app.enter_context(comparison.watching(query, f"/Ticket:{name}"))
    for _ in range(ROUNDS):
        with_oversized = comparison.rng.choice(INDEX_SETS)
        for indexes in INDEX_SETS:
            if indexes is with_oversized:
                comparison.change_indexes_with_oversized_ticket(indexes)
            else:
                comparison.change_indexes_under_load(indexes)
            comparison.commit_one_at_a_time()
            comparison.check_random_queries(QUERIES)
    seen = comparison.seen
    print(f"{store}: {dict(seen)}")
    assert all(
        seen[it] for it in ["actors", "entries", "count", "merged", "several reads", "words"]
    )
    assert seen["with rows"] > 2 * seen["without rows"]
