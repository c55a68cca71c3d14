"""Makes commits, and records the states and times that they must have caused."""

import itertools
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Any
from urllib.parse import quote

from deployment import Client, Deployment
from evaluator import schema
from evaluator.query import Actors
from evaluator.values import as_timestamp

State = dict[str, Any]
TICKETS = [f"t{number}" for number in range(150)] + ["T1", "ö", "t1 ", "😀"]
TIMES = "SELECT _key, _created AS created, _updated AS updated FROM Ticket"
KEYS = {"Ticket": TICKETS, "Agent": schema.AGENTS, "Team": schema.TEAMS}
STATES = {"Ticket": schema.random_ticket, "Agent": schema.random_agent, "Team": schema.random_team}
# Stored times are rounded down to milliseconds.
ROUNDING = timedelta(milliseconds=1)
# Cluster time lags behind the machine's clock by up to the round trip of a lease renewal.
CLUSTER_LAG_MAX = timedelta(seconds=1)


def now() -> datetime:
    return datetime.now(UTC)


class Model:
    """Threads may commit at the same time, if each changes its own actors."""

    def __init__(self, app: Deployment, writer: Client) -> None:
        self.app = app
        self.writer = writer
        self.actors: Actors = {actor_type: {} for actor_type in KEYS}
        # The possible `_created` and `_updated` of each ticket.
        self.windows: dict[str, dict[str, tuple[datetime, datetime]]] = {}
        # Makes each write a change.
        self.serials = itertools.count()

    def call(self, actor_type: str, key: str, action: str, **argument: Any) -> None:
        self.writer.call(f"{actor_type}/{quote(key)}/{action}", **argument)

    def earliest_now(self) -> datetime:
        """Returns the earliest time that a node's clock can show."""
        return now() - (CLUSTER_LAG_MAX if len(self.app.nodes) > 1 else ROUNDING)

    def timed(self, commit: Callable[[], object]) -> tuple[datetime, datetime]:
        """Returns the earliest and the latest time that the commit can store."""
        start = self.earliest_now()
        commit()
        return start, now()

    def record(self, actor_type: str, key: str, state: State, window: tuple) -> None:
        if actor_type == "Ticket":
            self.windows.setdefault(key, {"_created": window})["_updated"] = window
        self.actors[actor_type][key] = state | {"_key": key}

    def write(self, actor_type: str, key: str, fields: State) -> None:
        fields = fields | {"serial": next(self.serials)}
        window = self.timed(lambda: self.call(actor_type, key, "set", **fields))
        self.record(actor_type, key, self.actors[actor_type].get(key, {}) | fields, window)

    def load(self, actor_type: str, states: dict[str, State]) -> None:
        states = {key: state | {"serial": next(self.serials)} for key, state in states.items()}
        window = self.timed(lambda: self.app.load(actor_type, states))
        for key, state in states.items():
            self.record(actor_type, key, state, window)

    def remove(self, actor_type: str, key: str) -> None:
        self.call(actor_type, key, "remove")
        del self.actors[actor_type][key]
        if actor_type == "Ticket":
            del self.windows[key]

    def populate(self, rng: Random) -> None:
        for actor_type, keys in KEYS.items():
            self.load(actor_type, {key: STATES[actor_type](rng) for key in keys})

    def commit(self, rng: Random, part: slice = slice(None)) -> str:
        """Changes a random actor among a part of each type's keys, and describes the change."""
        actor_type = rng.choices(list(KEYS), [8, 2, 1])[0]
        keys = KEYS[actor_type][part]
        # A few keys get half of the commits, so that deleted actors are soon created again.
        key = rng.choice(rng.choice([keys[:3], keys]))
        state = STATES[actor_type](rng)
        kind = rng.choices(["write", "remove", "import", "log"], [20, 4, 1, 2])[0]
        if kind == "import":
            self.load(actor_type, {key: state})
        elif key not in self.actors[actor_type]:
            kind = "create"
            self.write(actor_type, key, state)
        elif kind == "remove":
            self.remove(actor_type, key)
        elif kind == "log":
            self.call(actor_type, key, "set", log=["a commit that keeps the state"])
        else:
            state = dict(rng.sample(list(state.items()), rng.randint(0, min(4, len(state)))))
            self.write(actor_type, key, state)
        return f"{kind} {actor_type}/{key} {state!s:.300}"

    def read_times(self) -> None:
        """Checks each `_created` and `_updated`, and adopts the exact value. No commit may run."""
        rows = self.writer.rows(TIMES, pageSize=1000)
        assert sorted(row["key"] for row in rows) == sorted(self.windows)
        for row in rows:
            windows = self.windows[row["key"]]
            for name, (earliest, latest) in windows.items():
                exact = as_timestamp(row[name.lstrip("_")])
                assert exact and earliest <= exact <= latest, (name, row, windows)
                windows[name] = (exact, exact)
                self.actors["Ticket"][row["key"]][name] = exact
