"""Deploys, restarts, weights and rolls back host versions at random, on three nodes under writes.

CALLBOARD_QUERIES_ROUNDS sets the length of the run, and CALLBOARD_QUERIES_SEED its events.
"""

import random
import time
from collections import Counter
from dataclasses import dataclass

import pytest

from deployment import ROUNDS, SEED, Client
from fault_tests import Load
from processes import eventually

DELAY_SECONDS = 3
EVENTS = ["deploy", "deploy", "restart", "stop", "stop", "weigh", "weigh", "clear", "rebuild"]


@dataclass
class Version:
    number: int
    label: str
    price: str
    max_entries: int
    has_refunds: bool

    def types(self):
        sources = ["Lot", "Refund"] if self.has_refunds else ["Lot"]
        cheapest = "WHERE status = 'open' ORDER BY price LIMIT 1"
        return {
            "Lot": {
                "indexes": {"byStatus": f"status, {self.price}"},
                "queries": {
                    "stable": f"SELECT _key {cheapest}",
                    "versioned": f"SELECT _key AS v{self.number} {cheapest}",
                },
                "log": {"max_entries": self.max_entries},
            },
            "Refund": {},
            "Seller": {
                "sources": [{"type": it, "key": "seller", "fields": ["price"]} for it in sources],
                "queries": {"totals": "SELECT _key, price"},
            },
        }


class QueriesAndWrites(Load):
    """Changes lots, and checks that the declared queries answer with an allowed version's text."""

    def __init__(self, client):
        super().__init__(client)
        self.allowed = set()
        self.steps = [self.change, self.query]

    def change(self):
        actor = random.choice(["Lot/lot", "Refund/refund"]) + str(random.randrange(20))
        seller = random.choice(["ada", "bob", "cy"])
        self.client.call(f"{actor}/set", seller=seller, price=random.randrange(50))

    def version_in_effect(self, client):
        [row] = client.query_once("Lot:versioned")["rows"]
        return int(next(iter(row))[1:])

    def query(self):
        before = self.allowed
        assert self.version_in_effect(self.client) in before | self.allowed
        assert self.client.query_once("Lot:stable")["rows"]
        assert self.client.query_once("Seller:totals")["rows"]


class Fleet:
    """Runs the hosts, and knows which version the manual says is in effect."""

    def __init__(self, app, rng, has_labels):
        self.app = app
        self.rng = rng
        self.has_labels = has_labels
        self.versions = []
        self.hosts = {}
        self.weights = {}
        self.active = 0
        # The versions in the order of their deploy, or of a rollout that activated them again.
        self.order = []
        # When a host that keeps more than each number of entries last had traffic.
        self.protected_at = {}

    def share(self, number):
        label = self.versions[number].label
        return self.weights.get(label, 100 - sum(self.weights.values()))

    def group(self, number):
        return self.versions[number].label in self.weights

    def expected(self, running):
        newest = {self.group(it): it for it in self.order if it in running}.values()
        qualified = [
            it
            for it in newest
            if self.share(it) > 50
            or self.group(it) == self.group(self.active)
            or self.share(self.active) == 0
        ]
        return max(filter(self.share, qualified), key=self.share, default=self.active)

    def activate(self, number):
        is_earlier = self.order.index(number) < self.order.index(self.active)
        if is_earlier and self.group(number) != self.group(self.active):
            self.order.remove(number)
            self.order.append(number)
        self.active = number

    def new_version(self):
        number = len(self.versions)
        self.order.append(number)
        label = f"v{number}" if self.has_labels else ""
        price = self.rng.choice(["price", "price decimal"])
        max_entries = self.rng.choice([0, 5, 20])
        self.versions.append(Version(number, label, price, max_entries, self.rng.random() < 0.3))
        return number

    def start(self, number):
        version = self.versions[number]
        replaced = self.hosts.get(number)
        self.hosts[number] = self.app.host(replaced, version=version.label, **version.types())

    def note_protection(self):
        for number in filter(self.share, self.hosts):
            kept = self.versions[number].max_entries
            for fewer in (it for it in (5, 20) if kept == 0 or it < kept):
                self.protected_at[fewer] = time.monotonic()

    def plan(self, event):
        """Returns the versions that run after an event, and a function that causes the event."""
        running = set(self.hosts)
        if event in ("deploy", "restart"):
            number = (
                self.new_version() if event == "deploy" else self.rng.choice(self.versions).number
            )
            return running | {number}, lambda: self.start(number)
        if event == "stop" and len(running) > 1:
            number = self.rng.choice([self.active, *running])
            if number in running:
                return running - {number}, lambda: self.app.stop(self.hosts.pop(number))
        if event == "weigh" and self.has_labels:
            label = self.versions[self.rng.choice(sorted(running))].label
            self.weights = {label: self.rng.choice([0, 10, 90, 100])}
            return running, lambda: self.set_rollout("set", f"{label}={self.weights[label]}")
        if event == "clear":
            self.weights = {}
            return running, lambda: self.set_rollout("clear")
        return running, lambda: self.app.client.run("projections", "rebuild", "Seller", "--yes")

    def set_rollout(self, command, *weights):
        for actor_type in ["Lot", "Seller"]:
            # At each node, the command returns once that node's declarations follow the rollout.
            for address in self.app.client.addresses:
                Client([address]).run("rollout", command, actor_type, *weights)


def check_log(client, fleet):
    first = client.log("Lot/ledger")[0][0]
    client.call("Lot/ledger/set", log=list(range(25)))
    entries = client.log("Lot/ledger")
    if entries[0][0] != first:
        since = time.monotonic() - fleet.protected_at.get(len(entries), 0)
        assert since >= DELAY_SECONDS, f"the log was cut to {len(entries)} entries too early"


def check_projection(client):
    def sources():
        return client.run("projections", "list", "Seller")["items"]

    eventually(
        lambda: not any(it["pending"] or it["build"] or it["rebuilding"] for it in sources())
    )
    listed = sources()
    page = client.query_once("Seller:totals")
    if page["partial"] or listed[0]["needsRebuild"] or listed != sources():
        return "marked"
    expected = Counter()
    for source in listed:
        for state in client.states(source["source"]).values():
            expected[state.get("seller")] += state.get("price", 0)
    assert +Counter({row["key"]: row["price"] for row in page["rows"]}) == +expected
    return "equal"


@pytest.mark.parametrize("has_labels", [True, False], ids=["versions", "no versions"])
def test_queries_logs_and_projections_stay_right_through_random_deploys(app, has_labels):
    print(f"CALLBOARD_QUERIES_SEED={SEED}")
    rng = random.Random(SEED)
    app.use_database("postgres")
    delay = str(DELAY_SECONDS * 1000)
    client = app.start(3, NODE__ROLLBACK_DELAY_MS=delay, NODE__REMOVAL_DELAY_MS=delay)
    fleet = Fleet(app, rng, has_labels)
    fleet.start(fleet.new_version())
    lot = {"status": "open", "seller": "ada", "price": 1}
    app.load("Lot", {f"lot{number}": lot for number in range(200)})
    client.call("Lot/ledger/set", log=["first"])
    client.run("indexes", "list", "--wait")
    client.run("projections", "list", "--wait")
    load = QueriesAndWrites(client)
    nodes = [Client([address]) for address in client.addresses]
    results = Counter()
    for _ in range(2 * ROUNDS):
        for event in rng.sample(EVENTS, len(EVENTS)):
            fleet.note_protection()
            running, cause = fleet.plan(event)
            expected = fleet.expected(running)
            print(f"{event}: {sorted(running)} run with {fleet.weights}; {expected} takes effect")
            load.allowed = {fleet.active, expected}
            began = time.monotonic()
            with load:
                cause()
                fleet.note_protection()
                check_log(client, fleet)
                eventually(lambda it=expected: all(load.version_in_effect(n) == it for n in nodes))
            if event == "stop" and expected != fleet.active:
                assert time.monotonic() - began >= DELAY_SECONDS, "the rollback did not wait"
            fleet.activate(expected)
            fleet.note_protection()
            check_log(client, fleet)
            results[check_projection(client)] += 1
    client.run("rollout", "clear", "Seller")
    client.run("projections", "rebuild", "Seller", "--yes")
    assert check_projection(client) == "equal"
    print(f"{dict(results)}, {dict(load.done)}")
