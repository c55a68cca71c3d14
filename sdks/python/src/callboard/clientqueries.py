"""The client's methods for queries and logs."""

import copy
from abc import abstractmethod
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Unpack

from .actorlog import READ_LOG, LogEntry, LogOptions, LogPage, read_entry, read_log, read_log_page
from .definition import ActionDef, Rep, Req
from .ids import ActorId
from .queries import (
    ActorType,
    Query,
    QueryOptions,
    ReadOptions,
    SqlOptions,
    Value,
    resolve,
    split_options,
)
from .queryrows import Page, read_page
from .ref import Caller, CallOptions


class ClientQueries(Caller):
    """Runs queries and reads logs. These calls need no host, and activate no actor. They raise
    `CallError`, or `PayloadError` for a value that does not fit its type.
    """

    @abstractmethod
    def invoke_streaming(
        self,
        target: ActorId,
        action: ActionDef[Req, Rep],
        argument: Req | None,
        options: CallOptions,
    ) -> AsyncGenerator[Rep]:
        """Yields the messages of a query. Encodes `argument` again for each subscription."""

    async def query(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> Page[Value]:
        """Runs a declared query, and returns one page.

        Rows are decoded as `row`, or are dicts by default. If `actor_type` is the actor's class,
        the rows of `SELECT *` are `Row` objects whose states are migrated and decoded.
        """
        return await Query.declared(actor_type, name, parameters, row, options).page(self)

    def query_all(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> AsyncGenerator[Value]:
        """Like `query`, but yields the rows of all pages."""
        return Query.declared(actor_type, name, parameters, row, options).rows(self)

    def watch(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> AsyncGenerator[Page[Value]]:
        """Like `query`, but yields the whole page again after each change or reconnection."""
        return self._watch(Query.declared(actor_type, name, parameters, row, options))

    async def sql(
        self,
        text: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[SqlOptions],
    ) -> Page[Value]:
        """Runs an ad-hoc query, and returns one page. The caller needs the viewer role."""
        return await Query.ad_hoc(text, parameters, row, options).page(self)

    def sql_all(
        self,
        text: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[SqlOptions],
    ) -> AsyncGenerator[Value]:
        """Like `sql`, but yields the rows of all pages."""
        return Query.ad_hoc(text, parameters, row, options).rows(self)

    def watch_sql(
        self,
        text: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[SqlOptions],
    ) -> AsyncGenerator[Page[Value]]:
        """Like `sql`, but yields the whole page again after each change or reconnection."""
        return self._watch(Query.ad_hoc(text, parameters, row, options))

    async def read_log(
        self,
        actor_type: ActorType,
        key: str = "",
        *,
        entry: type[Value] | None = None,
        **options: Unpack[LogOptions],
    ) -> LogPage[Value]:
        """Reads one page of an actor's log. Values are decoded as `entry`. By default, they are
        JSON values or protobuf messages.
        """
        return await read_log(self, self.actor_id(resolve(actor_type)[0], key), entry, options)

    async def follow_log(
        self,
        actor_type: ActorType,
        key: str = "",
        *,
        after: int = 0,
        entry: type[Value] | None = None,
        **options: Unpack[ReadOptions],
    ) -> AsyncGenerator[LogEntry[Value]]:
        """Yields each entry after position `after` once, and waits for new entries. Continues
        from the last position after a lost connection.
        """
        actor = self.actor_id(resolve(actor_type)[0], key)
        position = {"after": after}
        _, call = split_options(options, {})
        async with aclosing(self.invoke_streaming(actor, READ_LOG, position, call)) as pages:
            async for page in pages:
                for one in page["entries"]:
                    position["after"] = one["position"]
                    yield read_entry(one, entry)

    async def follow_log_pages(
        self,
        actor_type: ActorType,
        key: str = "",
        *,
        after: int = 0,
        entry: type[Value] | None = None,
        **options: Unpack[ReadOptions],
    ) -> AsyncGenerator[LogPage[Value]]:
        """Like `follow_log`, but yields pages with `first_position` and `exists`. A change of
        either yields a page, which may be empty.
        """
        actor = self.actor_id(resolve(actor_type)[0], key)
        argument = {"after": after, "deletions": True}
        _, call = split_options(options, {})
        async with aclosing(self.invoke_streaming(actor, READ_LOG, argument, call)) as pages:
            async for page in pages:
                if page["entries"]:
                    argument["after"] = page["entries"][-1]["position"]
                yield read_log_page(page, entry)

    async def _watch(self, query: Query) -> AsyncGenerator[Page[Any]]:
        target = self.actor_id(query.actor_type, "")
        messages = self.invoke_streaming(target, query.action, query.argument, query.options)
        current: dict[str, Any] = {}
        async with aclosing(messages):
            async for message in messages:
                for change in message.pop("changes", ()):
                    start = change["index"]
                    current["rows"][start : start + change["remove"]] = change["insert"]
                current.update(message)
                # The reader may modify its page, but later changes refer to the original.
                yield read_page(copy.deepcopy(current), query.read_row)
