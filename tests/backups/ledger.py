"""A numbered load, and the check that a node holds exactly a prefix of it."""

import asyncio
import contextlib
import itertools
import threading
import time
import uuid

from callboard import Client, When

from processes import eventually

WRITERS = 4
# Each writer takes turns between its actors, so that a prefix spans several rows.
ACTORS = 3


class Load:
    """Each writer adds 1, 2, 3 and so on, and creates a schedule after every tenth number."""

    def __init__(self, addresses):
        self.addresses = addresses
        self.acknowledged = {uuid.uuid4().hex[:8]: [] for _ in range(WRITERS)}
        self.scheduled = set()
        self.failures = []
        self.longest = 0
        self.is_ending = False
        self.loop = asyncio.new_event_loop()
        self.task = self.loop.create_task(self.run())
        self.thread = threading.Thread(target=self.loop.run_until_complete, args=[self.task])

    async def run(self):
        async with Client(self.addresses, timeout=100) as client:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.gather(*(self.write(client, name) for name in self.acknowledged))

    async def write(self, client, name):
        try:
            for number in itertools.takewhile(lambda _: not self.is_ending, itertools.count(1)):
                started = time.monotonic()
                await client.ref("Ledger", f"{name}-{number % ACTORS}").call("add", number)
                self.acknowledged[name].append(time.monotonic())
                self.longest = max(self.longest, time.monotonic() - started)
                if number % 10 == 5:
                    call = client.ref("Note", name).call("set", {})
                    when = When(cron="0 0 29 2 *")
                    await client.schedules.create(call, when, name=f"{name}-{number}")
                    self.scheduled.add(f"{name}-{number}")
                # This sets the rate, so that the checks stay short after a long test.
                await asyncio.sleep(0.02)
        except Exception as error:
            self.failures.append(error)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        """Cancels the calls, so that none is retried at a restored node."""
        self.loop.call_soon_threadsafe(self.task.cancel)
        self.thread.join()
        self.loop.close()

    def count(self):
        assert not self.failures
        return min(len(times) for times in self.acknowledged.values())

    def advance(self, calls=12):
        goal = self.count() + calls
        eventually(lambda: self.count() >= goal)

    def check_complete(self, client):
        """Lets the running calls finish, and checks that each call took effect exactly once."""
        self.is_ending = True
        self.thread.join()
        assert not self.failures
        assert self.check_prefix(client) == []

    def check_prefix(self, client):
        """Returns the acknowledgement times of the lost calls."""
        ledgers = client.states("Ledger")
        listed = client.run("schedule", "list", "--limit", "0")["items"]
        schedules = {it["name"] for it in listed}
        lost, expected, runs = [], {}, {}
        for name, times in self.acknowledged.items():
            last = max(ledgers.get(f"{name}-{at}", {}).get("last", 0) for at in range(ACTORS))
            assert last <= len(times) + 1
            lost += times[last:]
            for first in range(1, min(last, ACTORS) + 1):
                key, numbers = f"{name}-{first % ACTORS}", range(first, last + 1, ACTORS)
                expected[key] = {"last": numbers[-1], "count": len(numbers)}
                runs |= {f"{key}-{number}": number for number in numbers if number % 10 == 0}
                assert client.log(f"Ledger/{key}") == list(enumerate(numbers, 1))[-20:]
                assert {"key": key} in client.query_once(f"Ledger:upTo?last={numbers[-1]}")["rows"]
            own = {it for it in schedules if it.startswith(name)} - {f"{name}-{last}"}
            assert own == {f"{name}-{number}" for number in range(5, last, 10)}
            if f"{name}-{last}" in self.scheduled - schedules:
                lost.append(times[last - 1])

        rung = {key: state | {"rung": state["last"]} for key, state in expected.items()}
        eventually(lambda: self.own(client.states("Ledger")) == rung)
        eventually(lambda: self.own(client.states("Mirror")) == expected)
        eventually(lambda: self.own(client.states("receipt")).keys() == runs.keys())
        for run, number in runs.items():
            assert client.call(f"receipt/{run}/result") == number * 2
        return lost

    def own(self, states):
        return {key: it for key, it in states.items() if key.split("-")[0] in self.acknowledged}
