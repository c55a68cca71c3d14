"""The blocking client's methods for queries and logs."""

from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Coroutine, Generator
from typing import Any, Unpack

from .actorlog import LogEntry, LogOptions, LogPage
from .client import Client
from .queries import ActorType, QueryOptions, ReadOptions, SqlOptions, Value
from .queryrows import Page


class BlockingQueries(ABC):
    """Synchronous versions of the `Client` methods with the same names."""

    client: Client

    @abstractmethod
    def wait(self, call: Coroutine[Any, Any, Value]) -> Value:
        """Runs a call and returns its result."""

    @abstractmethod
    def _iterate(self, items: AsyncGenerator[Value]) -> Generator[Value]:
        """Reads a generator, and closes it when the reader stops."""

    def query(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> Page[Value]:
        """Returns one page of a declared query."""
        return self.wait(self.client.query(actor_type, name, parameters, row=row, **options))

    def query_all(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> Generator[Value]:
        """Yields all rows of a declared query."""
        return self._iterate(
            self.client.query_all(actor_type, name, parameters, row=row, **options)
        )

    def watch(
        self,
        actor_type: ActorType,
        name: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[QueryOptions],
    ) -> Generator[Page[Value]]:
        """Yields a page of a declared query, and again after each change."""
        return self._iterate(self.client.watch(actor_type, name, parameters, row=row, **options))

    def sql(
        self,
        text: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[SqlOptions],
    ) -> Page[Value]:
        """Returns one page of an ad-hoc query."""
        return self.wait(self.client.sql(text, parameters, row=row, **options))

    def sql_all(
        self,
        text: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[SqlOptions],
    ) -> Generator[Value]:
        """Yields all rows of an ad-hoc query."""
        return self._iterate(self.client.sql_all(text, parameters, row=row, **options))

    def watch_sql(
        self,
        text: str,
        parameters: object = None,
        *,
        row: type[Value] | None = None,
        **options: Unpack[SqlOptions],
    ) -> Generator[Page[Value]]:
        """Yields a page of an ad-hoc query, and again after each change."""
        return self._iterate(self.client.watch_sql(text, parameters, row=row, **options))

    def read_log(
        self,
        actor_type: ActorType,
        key: str = "",
        *,
        entry: type[Value] | None = None,
        **options: Unpack[LogOptions],
    ) -> LogPage[Value]:
        """Returns one page of an actor's log."""
        return self.wait(self.client.read_log(actor_type, key, entry=entry, **options))

    def follow_log(
        self,
        actor_type: ActorType,
        key: str = "",
        *,
        after: int = 0,
        entry: type[Value] | None = None,
        **options: Unpack[ReadOptions],
    ) -> Generator[LogEntry[Value]]:
        """Yields the entries after position `after`, and waits for new entries."""
        return self._iterate(
            self.client.follow_log(actor_type, key, after=after, entry=entry, **options)
        )

    def follow_log_pages(
        self,
        actor_type: ActorType,
        key: str = "",
        *,
        after: int = 0,
        entry: type[Value] | None = None,
        **options: Unpack[ReadOptions],
    ) -> Generator[LogPage[Value]]:
        """Like `follow_log`, but yields pages with `first_position` and `exists`."""
        return self._iterate(
            self.client.follow_log_pages(actor_type, key, after=after, entry=entry, **options)
        )
