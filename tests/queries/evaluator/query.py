"""A query of the type `Ticket`: its text, and its result for given actors."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from evaluator.terms import Actor, Aggregate, Condition, Field, Group, Term, stored
from evaluator.values import NULL, as_text, as_timestamp, rank

# The actors by type and key.
Actors = dict[str, dict[str, Actor]]
Row = dict[str, Any]


@dataclass
class Join:
    type: str
    alias: str
    path: str
    # The lookup whose actor has the key, if it is not the ticket.
    parent: Join | None = None

    @property
    def sql(self) -> str:
        alias = f" AS {self.alias}" if self.alias != self.type else ""
        path = f"{self.parent.alias}.{self.path}" if self.parent else self.path
        return f"JOIN {self.type}{alias} ON {path}"

    @property
    def is_list(self) -> bool:
        return "[]" in self.path or bool(self.parent and self.parent.is_list)

    def find(self, ticket: Actor, actors: Actors) -> list[Actor | None]:
        owners = self.parent.find(ticket, actors) if self.parent else [ticket]
        keys = [key for owner in owners for key in stored(owner, self.path)]
        return [actors[self.type].get(as_text(key)) for key in keys]


@dataclass
class Lookup(Term):
    join: Join
    path: str

    @property
    def sql(self) -> str:
        return f"{self.join.alias}.{self.path}"

    def value(self, ticket: Actor, actors: Actors) -> Any:
        found = [stored(actor, self.path)[0] for actor in self.join.find(ticket, actors)]
        return found if self.join.is_list else found[0]


@dataclass
class Order:
    term: Term
    direction: str = "ASC"
    nulls: str = ""

    def sort(self, groups: list[Group]) -> None:
        descending = self.direction == "DESC"
        groups.sort(key=lambda group: rank(self.term.values(group)[0]), reverse=descending)
        if self.nulls:
            is_last = self.nulls == "LAST"
            groups.sort(key=lambda group: (self.term.values(group)[0] is None) == is_last)


@dataclass
class Query:
    columns: list[Term]
    where: Condition | None = None
    joins: list[Join] = field(default_factory=list)
    group_by: list[Term] = field(default_factory=list)
    having: Condition | None = None
    order_by: list[Order] = field(default_factory=list)
    limit: int | None = None
    parameters: dict[str, Any] = field(default_factory=dict)
    # Selects `_score`, by which the rows must then be ordered. The first column must be the key.
    by_relevance: bool = False
    # Names selected terms by their aliases in GROUP BY and ORDER BY.
    uses_aliases: bool = False

    @property
    def sql(self) -> str:
        columns = [f"{term.sql} AS c{number}" for number, term in enumerate(self.columns)]
        order = [
            f"{self.name(it.term)} {it.direction}" + (f" NULLS {it.nulls}" if it.nulls else "")
            for it in self.order_by
        ]
        if self.by_relevance:
            columns.append("_score AS score")
            order = ["score DESC"] if self.uses_aliases else []
        clauses = {
            "SELECT": ", ".join(columns),
            "FROM": " ".join(["Ticket", *(join.sql for join in self.joins)]),
            "WHERE": self.where and self.where.sql,
            "GROUP BY": ", ".join(map(self.name, self.group_by)),
            "HAVING": self.having and self.having.sql,
            "ORDER BY": ", ".join(order),
            "LIMIT": self.limit,
        }
        return " ".join(f"{keyword} {text}" for keyword, text in clauses.items() if text)

    @property
    def is_grouped(self) -> bool:
        return bool(self.group_by) or any(isinstance(it, Aggregate) for it in self.columns)

    def name(self, term: Term) -> str:
        is_aliased = self.uses_aliases and term in self.columns
        return f"c{self.columns.index(term)}" if is_aliased else term.sql

    def matches(self, actors: Actors, now: datetime) -> list[Actor]:
        tickets = actors["Ticket"].values()
        return [it for it in tickets if not self.where or self.where.holds([it], now)]

    def members(self, ticket: Actor) -> list[Actor]:
        """Returns a copy of the ticket for each group of a list, with that group's elements."""
        for term in self.group_by:
            name, is_list, rest = term.sql.partition("[]")
            if is_list:
                elements = defaultdict(list)
                for element in stored(ticket, f"{name}[]"):
                    elements[rank(stored(element, rest)[0])].append(element)
                return [ticket | {name: own} for key, own in elements.items() if key != NULL]
        return [ticket]

    def groups(self, tickets: list[Actor]) -> list[Group]:
        """Returns the groups in the order that breaks ties."""
        if not self.is_grouped:
            descending = bool(self.order_by) and self.order_by[-1].direction == "DESC"
            return [[it] for it in sorted(tickets, key=lambda it: it["_key"], reverse=descending)]
        if not self.group_by:
            return [tickets]
        groups = defaultdict(list)
        for member in (member for ticket in tickets for member in self.members(ticket)):
            groups[tuple(rank(term.values([member])[0]) for term in self.group_by)].append(member)
        return [groups[key] for key in sorted(groups)]

    def cell(self, term: Term, group: Group, actors: Actors) -> Any:
        if isinstance(term, Lookup):
            return term.value(group[0], actors)
        if isinstance(term, Field) and not self.is_grouped:
            return stored(group[0], term.sql)[0]
        return term.values(group)[0]

    def received(self, term: Term, value: Any) -> Any:
        if isinstance(term, Field) and not self.is_grouped:
            return as_timestamp(value) if term.sql in ("_created", "_updated") else value
        return term.convert(value)

    def evaluate(self, actors: Actors, now: datetime) -> list[tuple]:
        groups = self.groups(self.matches(actors, now))
        groups = [it for it in groups if not self.having or self.having.holds(it, now)]
        for order in reversed(self.order_by):
            order.sort(groups)
        return [
            tuple(rank(self.cell(term, group, actors)) for term in self.columns)
            for group in groups[: self.limit]
        ]

    def difference(self, rows: list[Row], actors: Actors, now: datetime) -> str:
        """Describes how the node's rows differ from the evaluator's. It is empty if they agree."""
        expected = self.evaluate(actors, now)
        actual = [
            tuple(rank(self.received(it, row[f"c{n}"])) for n, it in enumerate(self.columns))
            for row in rows
        ]
        missing = list((Counter(expected) - Counter(actual)).elements())
        extra = list((Counter(actual) - Counter(expected)).elements())
        if missing or extra:
            return (
                f"{len(missing)} of {len(expected)} rows are missing: {missing[:3]!s:.600}\n"
                f"{len(extra)} rows are unexpected: {extra[:3]!s:.600}"
            )
        if self.order_by and actual != expected:
            first = next(n for n, row in enumerate(actual) if row != expected[n])
            return f"row {first} is {actual[first]!s:.300} instead of {expected[first]!s:.300}"
        scores = [(row["score"], row["c0"]) for row in rows if self.by_relevance]
        if scores != sorted(scores, reverse=True):
            return f"the rows are not ordered by score and key: {scores!s:.600}"
        return ""
