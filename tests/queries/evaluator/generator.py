"""Random queries over the tickets of schema.py."""

import re
from datetime import timedelta
from random import Random
from typing import Any

from evaluator import terms
from evaluator.query import Actors, Join, Lookup, Order, Query
from evaluator.schema import LABELS, SCALARS, WORDS, ZONES, random_time
from evaluator.terms import Aggregate, Bucket, Condition, Field, Term, Value, literal
from evaluator.values import as_decimal, as_timestamp, bucket, moved, rank

UNITS = ["minute", "hour", "day", "week", "month", "quarter", "year"]
TIMES = ["due", "due", "_created", "_updated"]
RANGES = ["<", "<=", ">", ">="]
# The text of each interval, its months and its other parts.
INTERVALS = [
    ("'10 seconds'", 0, timedelta(seconds=10)),
    ("'1 hour 30 minutes'", 0, timedelta(minutes=90)),
    ("'P7D'", 0, timedelta(days=7)),
    ("'PT36H'", 0, timedelta(hours=36)),
    ("'2 weeks'", 0, timedelta(days=14)),
    ("'1 month'", 1, timedelta()),
    ("3 DAYS", 0, timedelta(days=3)),
    ("2 YEARS", 24, timedelta()),
]
COMPARED = SCALARS | {"labels[]": [*LABELS, "l7", 1099], "items[].sku": ["x", "y", "z"]}
SEARCHED = [["title", "body"]] * 4 + [["body", "title"], ["title"], ["body"], ["comments[].text"]]
ORDERED = ["price", "price", "_created", "_created", "_updated", "due", "email", "cost", "status"]
SELECTED = [*SCALARS, "due", "_created", "_updated", "title"]
GROUPED = [*SCALARS, "status", "labels[]", "labels[]", "items[].sku"]
# The functions that accept each field. The others accept every field.
NUMERIC = {"price": ["SUM", "AVG"], "cost": ["SUM"], "items[].quantity": ["SUM", "SUM", "AVG"]}
# The fields of some indexes. A report on these alone can be answered from index entries.
COVERED = [
    ["status", "price"],
    ["status", "price", "cost"],
    ["status", "due", "_updated"],
    ["requester", "_created"],
    ["requester", "labels[]"],
    ["assignee", "price"],
    ["labels[]", "price"],
    ["items[].sku"],
    ["email", "due"],
    ["email", "status"],
    ["due", "cost"],
]
# Fields that are followed by the same order in their indexes.
MERGED = [
    ("_created", ["requester", "assignee"]),
    ("price", ["requester", "labels[]", "status"]),
    ("_key", ["labels[]", "email", "assignee"]),
]


class Generator:
    """Takes some values from the current actors, so that most queries have rows."""

    def __init__(self, rng: Random, actors: Actors) -> None:
        self.rng = rng
        self.actors = actors
        self.parameters: dict[str, Any] = {}

    def query(self) -> Query:
        self.parameters = {}
        shapes = [self.listing, self.search, self.alternatives, self.merge]
        shapes += [self.report, self.covered_report]
        query = self.rng.choice(shapes)()
        used = re.findall(r":(p\d+)", query.sql)
        query.parameters = {name: self.parameters[name] for name in used}
        query.uses_aliases = self.chance(0.5)
        if query.order_by and self.chance(0.3):
            query.limit = self.rng.randint(1, 30)
        return query

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def some(self, values: list[Any], least: int, most: int) -> list[Any]:
        chosen = self.rng.choices(values, k=self.rng.randint(least, most))
        return [it for number, it in enumerate(chosen) if it not in chosen[:number]]

    def ticket(self) -> terms.Actor:
        tickets = self.actors["Ticket"]
        return tickets[self.rng.choice(sorted(tickets))]

    def parameter(self, value: Any) -> str:
        name = f"p{len(self.parameters)}"
        self.parameters[name] = value
        return f":{name}"

    def constant(self, value: Any) -> Value:
        # Unlike a literal, a parameter such as "7" also equals the number.
        is_ambiguous = isinstance(value, str) and (as_decimal(value) is not None or value == "true")
        if is_ambiguous or self.chance(0.5):
            return literal(value)
        return Value(self.parameter(value), lambda _: value)

    def time(self, path: str) -> Value:
        if self.chance(0.5):
            time = Value(":now", lambda now: now)
        else:
            instant = as_timestamp(self.ticket().get(path)) or random_time(self.rng)
            time = Value(self.constant(instant.isoformat()).sql, lambda _: instant)
        if self.chance(0.6):
            time = self.shifted(time)
        return self.truncated(time) if self.chance(0.25) else time

    def shifted(self, time: Value) -> Value:
        sql, months, duration = self.rng.choice(INTERVALS)
        if self.chance(0.3):
            count, _, unit = sql.partition(" ")
            is_text = sql.startswith("'")
            sql = self.parameter(sql[1:-1]) if is_text else f"{self.parameter(int(count))} {unit}"
        sign = self.rng.choice([-1, -1, 1])
        return Value(
            f"{time.sql} {'+' if sign > 0 else '-'} INTERVAL {sql}",
            lambda now: moved(time.at(now), sign * months, sign * duration),
        )

    def truncated(self, time: Value) -> Value:
        unit = self.rng.choice(UNITS)
        zone = self.rng.choice(ZONES) or "UTC"
        return Value(
            f"DATE_TRUNC({self.constant(unit).sql}, {time.sql}, {self.constant(zone).sql})",
            lambda now: bucket(unit, time.at(now), zone),
        )

    def search_text(self, paths: list[str]) -> str:
        found = terms.stored(self.ticket(), self.rng.choice(paths))
        own = [word for text in found if isinstance(text, str) for word in text.split()]
        if own and self.chance(0.6):
            start = self.rng.randrange(len(own))
            words = own[start : start + self.rng.randint(1, 3)]
        else:
            words = self.rng.choices([*WORDS, "w8100", "?!"], k=self.rng.choice([1, 1, 2]))
        if self.chance(0.4):
            words[-1] = words[-1][: self.rng.randint(1, len(words[-1]))]
        if self.chance(0.2):
            self.rng.shuffle(words)
        text = self.rng.choice([str, str, str.upper, str.lower])(" ".join(words))
        return self.rng.choice(["{}"] * 5 + ['"{}"', "“{}”", '"{}', '"{}" p', "-{}*"]).format(text)

    def text_search(self) -> Condition:
        paths = self.rng.choice(SEARCHED)
        return terms.search(paths, self.constant(self.search_text(paths)))

    def equality(self, path: str) -> Condition:
        values = [self.constant(it) for it in self.some(COMPARED[path], 1, self.rng.choice([1, 3]))]
        if len(values) > 1:
            return terms.one_of(Field(path), values)
        return terms.compare(Field(path), "=", values[0])

    def comparison(self, path: str) -> Condition:
        term = Field(path)
        if path in TIMES:
            return terms.compare(term, self.rng.choice([*RANGES, "="]), self.time(path))
        kind = self.rng.choice(["=", "=", "=", "range", "range", "between", "null", "text"])
        values = sorted(
            self.rng.choices(COMPARED[path], k=2), key=lambda it: rank(term.convert(it))
        )
        if kind == "range":
            return terms.compare(term, self.rng.choice([*RANGES, "!="]), self.constant(values[0]))
        if kind == "between" and type(values[0]) is type(values[1]):
            return terms.between(term, *map(literal, values))
        if kind == "null":
            return terms.is_null(term)
        if kind == "text" and path in ("email", "status"):
            text = self.rng.choice([str, str.upper])(values[0])
            if self.chance(0.5):
                return terms.starts_with(term, text[: self.rng.randint(1, len(text))])
            return terms.like(
                term, self.rng.choice([f"{text[:2]}%", f"%{text[-3:]}", f"_{text[1:]}"])
            )
        return self.equality(path)

    def condition(self, depth: int) -> Condition:
        kind = self.rng.choice(["leaf", "and", "or", "not"] if depth else ["leaf"])
        if kind == "not":
            return terms.negation(self.condition(depth - 1))
        if kind != "leaf":
            parts = [self.condition(depth - 1) for _ in range(2)]
            return terms.both(*parts) if kind == "and" else terms.either(*parts)
        if self.chance(0.15):
            return self.text_search()
        return self.comparison(self.rng.choice([*COMPARED, *TIMES]))

    def order(self, candidates: list[Term]) -> list[Order]:
        return [
            Order(
                term, self.rng.choice(["ASC", "DESC"]), self.rng.choice(["", "", "FIRST", "LAST"])
            )
            for term in self.some(candidates, 1, self.rng.choice([1, 1, 2]))
        ]

    def add_lookups(self, query: Query, paths: list[str]) -> None:
        for path in paths:
            agent = Join("Agent", "Agent" if path == "assignee" else path.strip("[]") + "Of", path)
            query.joins.append(agent)
            query.columns += [Lookup(agent, it) for it in self.some(["name", "team", "_key"], 1, 2)]
            if self.chance(0.5):
                team = Join("Team", f"{agent.alias}Team", "team", agent)
                query.joins.append(team)
                query.columns.append(Lookup(team, "name"))

    def rows(self, where: Condition | None) -> Query:
        query = Query([Field(it) for it in ["_key", *self.some(SELECTED, 0, 2)]], where)
        if self.chance(0.8):
            query.order_by = self.order([Field(it) for it in [*ORDERED, "_key"]])
        if self.chance(0.3):
            self.add_lookups(query, self.some(["assignee", "requester", "watchers[]"], 1, 2))
        return query

    def listing(self) -> Query:
        if self.chance(0.4):
            first, *others = self.rng.choice(COVERED)
            query = self.rows(self.comparison(first) if self.chance(0.8) else None)
            ordered = [Field(it) for it in [first, *others] if "[]" not in it]
            query.order_by = self.order(ordered or [Field("_key")])
            return query
        return self.rows(self.condition(2))

    def search(self) -> Query:
        filters = [[], [], [self.equality("status")], [self.condition(1)]]
        query = self.rows(terms.both(self.text_search(), *self.rng.choice(filters)))
        if self.chance(0.5):
            query.order_by = []
            query.by_relevance = True
        return query

    def alternatives(self) -> Query:
        def alternative() -> Condition:
            if self.chance(0.15):
                return self.text_search()
            if self.chance(0.1):
                return terms.compare(Field("_key"), "=", literal(self.ticket()["_key"]))
            paths = [
                "requester",
                "requester",
                "assignee",
                "assignee",
                "status",
                "labels[]",
                "email",
            ]
            equality = self.equality(self.rng.choice(paths))
            return terms.both(equality, self.condition(0)) if self.chance(0.3) else equality

        where = terms.either(*(alternative() for _ in range(self.rng.randint(2, 4))))
        if self.chance(0.3):
            where = terms.both(where, self.condition(1))
        return self.rows(where) if self.chance(0.8) else Query([Aggregate("COUNT")], where)

    def merge(self) -> Query:
        """Returns alternatives whose indexes have the order, in one of the sets of indexes."""
        ordered, paths = self.rng.choice(MERGED)
        where = terms.either(*map(self.equality, self.rng.choices(paths, k=3)))
        query = self.rows(terms.both(where, self.condition(0)) if self.chance(0.3) else where)
        query.order_by = self.order([Field(ordered)])
        return query

    def aggregate(self, path: str) -> Aggregate:
        functions = ["COUNT", "DISTINCT", "MIN", "MAX", *NUMERIC.get(path, []) * 2]
        return Aggregate(self.rng.choice(functions), path)

    def grouped(self, where: Condition | None, groups: list[str], values: list[str]) -> Query:
        lists = [it for it in groups if "[]" in it]
        group_by = [
            Bucket(self.rng.choice(UNITS), it, self.rng.choice(ZONES)) if it in TIMES else Field(it)
            for it in groups
            if it not in lists[1:]
        ]
        aggregates = [Aggregate("COUNT")] if not values or self.chance(0.5) else []
        aggregates += map(self.aggregate, values)
        query = Query([*group_by, *aggregates], where, group_by=group_by)
        if group_by and self.chance(0.4):
            query.having = self.having(query)
        if group_by and self.chance(0.7):
            query.order_by = self.order(query.columns)
        if self.chance(0.6):
            self.add_lookups(query, [it for it in groups if it in ("assignee", "requester")])
        return query

    def having(self, query: Query) -> Condition:
        counts = [Aggregate("COUNT"), Aggregate("DISTINCT", "requester"), Aggregate("SUM", "price")]
        symbol = self.rng.choice([*RANGES, "=", "!="])
        having = terms.compare(self.rng.choice(counts), symbol, literal(self.rng.randint(1, 5)))
        if self.chance(0.4):
            number = self.rng.randrange(len(query.columns))
            missing = Condition(f"c{number} IS NULL", terms.is_null(query.columns[number]).holds)
            return self.rng.choice([terms.either, terms.both])(having, terms.negation(missing))
        return having

    def report(self) -> Query:
        groups = self.some([*GROUPED, *TIMES], 0, 2)
        values = self.some([*NUMERIC, *GROUPED, *TIMES], 0, 3)
        if "items[].sku" in groups:
            values.append("items[].quantity")
        return self.grouped(self.condition(1) if self.chance(0.6) else None, groups, values)

    def covered_report(self) -> Query:
        paths = self.rng.choice(COVERED)
        filters = [self.comparison(it) for it in paths[: self.rng.randint(0, 2)]]
        where = terms.both(*filters) if filters else None
        if self.chance(0.3):
            return Query([Aggregate("COUNT")], where)
        return self.grouped(where, self.some(paths, 0, 2), self.some(paths, 0, 2))
