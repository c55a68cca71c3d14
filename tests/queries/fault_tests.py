"""Random commits, kills, shard moves, index changes and rebuilds, on every database.

CALLBOARD_QUERIES_ROUNDS sets how often each fault occurs, and CALLBOARD_QUERIES_SEED their order.
"""

import itertools
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from deployment import ENCRYPTED, ROUNDS, SEED, Client
from processes import eventually, kill_tree

STATUSES = ["open", "sold", "Open", "open ", "ö", "😀", "x' OR '1'='1", "y" * 1500, None]
SELLERS = ["ada", "bob", "Ada", "cy", None]
LABELS = ["a", "b", "c"]
# Each deployment replaces the second index with the next of these.
VARIANTS = [
    "price plaintext",
    "price decimal desc plaintext, seller",
    "price plaintext, status",
]


def random_fields(rng):
    fields = {
        "status": rng.choice(STATUSES),
        "seller": rng.choice(SELLERS),
        "price": rng.choice([rng.randrange(-50, 50), 2**62 + rng.randrange(3)]),
        "labels": rng.choices(LABELS, k=rng.randrange(3)),
    }
    return dict(rng.sample(sorted(fields.items()), rng.randint(1, 4)))


class Load:
    """Writers that keep changing lots, and one that checks each write at another node."""

    def __init__(self, client):
        self.client = client
        self.done = Counter()
        self.stopping = threading.Event()
        self.steps = [self.change, self.change, self.change, self.write_and_find]

    def __enter__(self):
        self.stopping.clear()
        self.pool = ThreadPoolExecutor()
        self.workers = [self.pool.submit(self.repeat, step) for step in self.steps]
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.pool.shutdown()
        for worker in self.workers:
            worker.result()

    def repeat(self, step):
        while not self.stopping.is_set():
            step()
            self.done[step.__name__] += 1

    def advance(self):
        wanted = self.done + Counter(change=40, write_and_find=10)
        eventually(lambda: self.done >= wanted or any(it.done() for it in self.workers))

    def change(self):
        key = f"lot{random.randrange(random.choice([4, 700]))}"
        if random.random() < 0.1:
            self.client.call(f"Lot/{key}/remove")
        else:
            self.client.call(f"Lot/{key}/write", **random_fields(random))

    def write_and_find(self):
        number = self.done["write_and_find"]
        nodes = random.sample(self.client.addresses, len(self.client.addresses))
        key = f"probe{number % 20}"
        status = f"probe {number}"
        Client(nodes[:1]).call(f"Lot/{key}/write", status=status)
        assert Client(nodes[-1:]).call("Lot:withStatus", status=status)["rows"] == [{"key": key}]
        # This query uses the index that deployments replace.
        assert self.client.page("SELECT _key FROM Lot ORDER BY price LIMIT 1")["index"] == "b"


class Faults:
    def __init__(self, app, rng, load):
        self.app = app
        self.rng = rng
        self.load = load
        self.variants = itertools.cycle(VARIANTS)
        self.host = None

    def deploy(self):
        lot = {
            "indexes": {"a": "status", "b": next(self.variants), "c": "labels[]"},
            "queries": {"withStatus": "SELECT _key WHERE status = :status"},
        }
        seller = {"sources": [{"type": "Lot", "key": "seller", "fields": ["price"]}]}
        self.host = self.app.host(self.host, Lot=lot, Seller=seller)

    def insist(self, *command):
        eventually(lambda: self.app.client.attempt(*command).returncode == 0)

    def change_index(self):
        self.deploy()

    def rebuild(self):
        self.insist("projections", "rebuild", "Seller", "--yes")

    def kill(self):
        node = self.rng.choice(self.app.nodes)
        kill_tree(node.process)
        if others := [it.address for it in self.app.nodes if it is not node]:
            # These calls cannot all succeed until the node's shards have new owners.
            for number in range(20):
                Client(others).call(f"Lot/lot{number}/write", price=number)
        self.app.launch(node)

    def move_shards(self):
        if len(self.app.nodes) > 1:
            node = self.rng.randint(1, len(self.app.nodes))
            self.insist("cluster", "drain", node)
            self.load.advance()
            self.insist("cluster", "undrain", node)


def check(client):
    client.run("indexes", "list", "--wait")
    client.run("projections", "list", "--wait")
    lots = client.states("Lot")
    assert len(lots) > 300

    def having(condition):
        return sorted(key for key, lot in lots.items() if condition(lot))

    for status in filter(None, STATUSES):
        found = client.keys("FROM Lot WHERE status = :s", parameters={"s": status}, pageSize=17)
        assert sorted(found) == having(lambda lot, status=status: lot.get("status") == status)
    assert sorted(client.keys("FROM Lot WHERE status IS NULL")) == having(
        lambda lot: lot.get("status") is None
    )
    for label in LABELS:
        found = client.keys(f"FROM Lot WHERE labels CONTAINS '{label}'")
        assert sorted(found) == having(lambda lot, label=label: label in lot.get("labels", []))
    found = client.keys("FROM Lot WHERE price >= -10 ORDER BY price DESC", pageSize=50)
    assert sorted(found) == having(lambda lot: lot.get("price", -99) >= -10)
    prices = [lots[key]["price"] for key in found]
    assert prices == sorted(prices, reverse=True)
    totals = client.rows(
        "SELECT COUNT(*), SUM(price), MIN(price), MAX(price) FROM Lot WHERE price >= -10"
    )
    assert totals == [
        {"count": len(prices), "sum": sum(prices), "min": min(prices), "max": max(prices)}
    ]
    groups = client.rows("SELECT seller, COUNT(*) FROM Lot GROUP BY seller", allowScan=True)
    assert {row["seller"]: row["count"] for row in groups} == Counter(
        lot.get("seller") for lot in lots.values()
    )

    sellers = client.states("Seller")
    assert sellers.keys() == set(filter(None, SELLERS))
    for name, seller in sellers.items():
        own = having(lambda lot, name=name: lot.get("seller") == name)
        assert (seller.get("gaps"), sorted(seller["seen"])) == (None, own)
        assert seller["price"] == sum(lots[key].get("price", 0) for key in own)

    for key in (f"lot{number}" for number in range(30)):
        writes = lots.get(key, {}).get("writes", 0)
        assert [value for _, value in client.log(f"Lot/{key}")] == list(range(1, writes + 1))


@pytest.mark.parametrize("store", ["sqlite", "encrypted", "postgres", "mariadb", "mysql"])
def test_queries_and_projections_equal_a_scan(app, store):
    print(f"CALLBOARD_QUERIES_SEED={SEED}")
    rng = random.Random(SEED)
    if store in ("sqlite", "encrypted"):
        client = app.start(**(ENCRYPTED if store == "encrypted" else {}))
    else:
        app.use_database(store)
        client = app.start(3)
    load = Load(client)
    faults = Faults(app, rng, load)
    faults.host = app.host(Lot={})
    app.load("Lot", {f"lot{number}": random_fields(rng) for number in range(600)})
    faults.deploy()
    client.run("indexes", "list", "--wait")
    for _ in range(ROUNDS):
        # A fault follows each change at once, to interrupt its build. A later build would repair
        # any damage, so the results are checked in between.
        changes = rng.sample([faults.change_index, faults.rebuild], 2)
        for change in changes:
            with load:
                load.advance()
                change()
                for fault in rng.sample([faults.kill, faults.move_shards], 2):
                    fault()
                    load.advance()
            client.run("indexes", "list", "--wait")
            faults.insist("indexes", "prune", "Lot")
            check(client)
    print(f"{store}: {dict(load.done)}")


def test_live_results_follow_the_commits_of_all_nodes(app):
    app.use_database("postgres")
    client = app.start(3)
    query = "SELECT COUNT(*) WHERE status = 'open'"
    app.host(Lot={"indexes": {"a": "status"}, "queries": {"open": query}})
    counts = client.watch("Lot:open")
    assert next(counts) == [{"count": 0}]
    # Two thirds of the commits are on other nodes.
    for number in range(1, 21):
        client.call(f"Lot/{number}/set", status="open")
        assert next(counts) == [{"count": number}]
