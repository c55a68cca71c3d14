"""Builds the calls that run queries. The node parses and validates the queries."""

import dataclasses
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, TypedDict, TypeVar, cast

from . import jsonvalue
from .declarations import QueryDef
from .definition import ActionDef, ActorDef, RepM, ReqM, proto_action
from .queryrows import Page, Reader, read_page, row_reader
from .ref import Caller, CallOptions, json_action

#: The type of a row or log entry.
Value = TypeVar("Value", default=Any)

#: An actor type: its class, its definition or its name.
ActorType = type[Any] | ActorDef[Any] | str

_PAGING = {"cursor": "cursor", "page_size": "pageSize", "list_size": "listSize"}
_AD_HOC = {**_PAGING, "allow_scan": "allowScan", "scan_budget": "scanBudget"}


class ReadOptions(TypedDict, total=False):
    """Options of all queries and log reads."""

    #: How long to wait for a page. For a live result, it applies only to the first page.
    timeout: float | timedelta
    metadata: Mapping[str, str]


class QueryOptions(ReadOptions, total=False):
    """Options of a declared query."""

    #: The `next_cursor` of the previous page.
    cursor: str | None
    #: The maximum number of rows in a page (default 100 or the query's LIMIT, at most 1,000).
    page_size: int
    #: Instead of `page_size`: the number of rows to read from one snapshot (at most 20,000).
    list_size: int


class SqlOptions(QueryOptions, total=False):
    """Options of an ad-hoc query."""

    #: The queried type, if the query has no FROM. With a class, `SELECT *` returns `Row` objects.
    actor_type: ActorType
    #: Allows a query that no index supports to read every actor.
    allow_scan: bool
    #: The number of actors that the query may read (default 100,000).
    scan_budget: int


def json_query(name: str) -> ActionDef[Any, Any]:
    """Defines a query whose parameters and reply are JSON."""
    return dataclasses.replace(json_action(name), read_only=True, query=True)


def proto_query(
    name: str, method: str, argument: type[ReqM], reply: type[RepM]
) -> ActionDef[ReqM, RepM]:
    """Defines a query whose request and reply are protobuf messages. Generated code calls it."""
    action = proto_action(name, method, argument, reply, read_only=True)
    return dataclasses.replace(action, query=True)


@dataclass(frozen=True)
class Query:
    """A JSON query that is ready to run."""

    actor_type: str
    action: ActionDef[Any, Any]
    argument: dict[str, Any]
    options: CallOptions
    read_row: Reader

    @staticmethod
    def declared(
        actor_type: ActorType, name: str, parameters: object, row: Any, options: QueryOptions
    ) -> Query:
        """Prepares a query that the type declares."""
        type_name, definition = resolve(actor_type)
        paging, call = split_options(options, _PAGING)
        queries = {} if definition is None else definition.settings.queries
        sql = QueryDef.of(queries.get(name, "")).sql
        argument = {**_parameters(parameters), **paging}
        return Query(type_name, json_query(name), argument, call, row_reader(row, definition, sql))

    @staticmethod
    def ad_hoc(sql: str, parameters: object, row: Any, options: SqlOptions) -> Query:
        """Prepares a query from its text."""
        rest = options.copy()
        type_name, definition = resolve(rest.pop("actor_type", ""))
        argument, call = split_options(rest, _AD_HOC)
        argument.update(sql=sql, parameters=_parameters(parameters))
        read_row = row_reader(row, definition, sql)
        return Query(type_name, json_query("$query"), argument, call, read_row)

    async def page(self, caller: Caller, cursor: str | None = None) -> Page[Any]:
        """Returns the first page, or the page at `cursor`."""
        argument = {**self.argument, "cursor": cursor} if cursor else self.argument
        target = caller.actor_id(self.actor_type, "")
        reply = await caller.invoke(target, self.action, argument, self.options)
        return read_page(reply, self.read_row)

    async def rows(self, caller: Caller) -> AsyncGenerator[Any]:
        """Yields the rows of all pages. Only the cursor shows the end: a page can be empty."""
        cursor = None
        while True:
            page = await self.page(caller, cursor)
            for row in page.rows:
                yield row
            cursor = page.next_cursor
            if cursor is None:
                return


def resolve(actor_type: ActorType) -> tuple[str, ActorDef[Any] | None]:
    """Returns the name of a type, and its definition unless only the name was given."""
    if isinstance(actor_type, str):
        return actor_type, None
    definition = getattr(actor_type, "definition", actor_type)
    if not isinstance(definition, ActorDef):
        raise TypeError(f"{actor_type!r} is not an actor class, a definition or a type name")
    return definition.name, definition


def split_options(
    options: Mapping[str, Any], wire_names: Mapping[str, str]
) -> tuple[dict[str, Any], CallOptions]:
    """Separates the options that go into the JSON argument from the options of the call."""
    valid = sorted({*wire_names, *ReadOptions.__optional_keys__})
    for name in options:
        if name not in valid:
            raise TypeError(f"there is no option {name!r} here; the options are {', '.join(valid)}")
    values = {name: one for name, one in options.items() if one is not None}
    argument = {wire: values.pop(name) for name, wire in wire_names.items() if name in values}
    return argument, cast("CallOptions", values)


def _parameters(parameters: object) -> dict[str, Any]:
    encoded = {} if parameters is None else jsonvalue.plain(parameters)
    if not isinstance(encoded, dict):
        raise TypeError(
            "the parameters of a query must be a dict, a dataclass or a model, not "
            + type(parameters).__name__
        )
    return encoded
