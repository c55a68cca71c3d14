"""Hosts in seven languages and a Spawn application call each other while all processes are killed.

Each host in tests/languages has a type with two actions. `pass` adds an amount to `total`, tells
the next type of a route to add it to `told` with `note`, and calls that type's `pass`.
"""

import contextlib
import http.client
import random
import socket
import threading
from collections import Counter
from itertools import pairwise

from language_hosts import SDK_LANGUAGES, build, hosts, wait_for_types
from processes import Node, eventually

LANGUAGES = [*SDK_LANGUAGES, "spawn"]
TYPES = [f"Relay{language.title()}" for language in LANGUAGES]
CALLERS = 12
CALLS_PER_PHASE = 100


class Caller:
    """Sends amounts along random routes through the actors with one key."""

    def __init__(self, node, key):
        self.node = node
        self.key = key
        self.calls = self.interruptions = self.total = 0
        self.told = Counter()
        self.pairs = set()

    def run(self, stop):
        generator = random.Random(self.key)
        while not stop.is_set():
            route = generator.sample(TYPES, len(TYPES))
            amount = generator.randrange(1, 10**6)
            assert self.send(route, amount) == {"hops": len(TYPES)}
            self.total += amount
            self.told.update(dict.fromkeys(route[1:], amount))
            self.pairs.update(pairwise(route))
            self.calls += 1

    def send(self, route, amount):
        headers = {"Idempotency-Key": f"{self.key}-{self.calls}", "callboard-timeout": "100s"}
        argument = {"amount": amount, "route": route[1:]}

        def attempt():
            try:
                status, reply = self.node.post(f"{route[0]}/{self.key}/pass", argument, headers)
            except OSError, http.client.HTTPException:
                self.interruptions += 1
                return None
            assert status in (200, 503, 504), reply
            return status == 200 and reply

        return eventually(attempt)

    def expected(self):
        return {name: {"total": self.total, "told": self.told[name]} for name in TYPES}

    def stored(self):
        return {name: self.node.state(f"{name}/{self.key}") for name in TYPES}


def test_every_total_is_exact_after_all_processes_are_killed(tmp_path, threads, request):
    build(LANGUAGES)
    stop = threading.Event()
    request.addfinalizer(stop.set)
    # This socket never listens. It reserves the node's port across the restart.
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    port = reservation.getsockname()[1]

    def wait_for_calls():
        target = sum(caller.calls for caller in callers) + CALLS_PER_PHASE

        def reached():
            for failed in (future for future in running if future.done()):
                failed.result()
            return sum(caller.calls for caller in callers) >= target

        eventually(reached)

    with Node(tmp_path, port=port) as node:
        with hosts(node, LANGUAGES):
            wait_for_types(node, TYPES)
            callers = [Caller(node, f"k{number}") for number in range(CALLERS)]
            running = [threads.submit(caller.run, stop) for caller in callers]
            wait_for_calls()
        with hosts(node, LANGUAGES):
            wait_for_calls()
            node.kill()
    with Node(tmp_path, port=port) as node, hosts(node, LANGUAGES):
        wait_for_calls()
        stop.set()
        for future in running:
            future.result()
        # Tells are still being delivered. On a timeout, the assertion below shows the difference.
        with contextlib.suppress(AssertionError):
            eventually(lambda: all(caller.stored() == caller.expected() for caller in callers))
        for caller in callers:
            assert caller.stored() == caller.expected()
        assert node.run("dead-letters", "list", "-o", "jsonl") == ""
    assert all(caller.interruptions for caller in callers)
    assert len(set().union(*(caller.pairs for caller in callers))) == len(TYPES) * (len(TYPES) - 1)
