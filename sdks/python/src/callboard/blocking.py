"""The client for programs without an event loop."""

import asyncio
import gc
import os
import threading
import weakref
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Coroutine,
    Generator,
    Iterable,
    Iterator,
)
from types import TracebackType
from typing import Any, TypeVar, Unpack

from .blockingqueries import BlockingQueries
from .client import Client
from .ref import Accepted, CallOptions, SendOptions

T = TypeVar("T")


class BlockingClient(BlockingQueries):
    """A synchronous client for programs without an event loop. It runs a loop on its own thread.

    Pass any coroutine of the async API to `wait`:
    `blocking.wait(Counter(blocking.client, "k").add(...))`.
    """

    def __init__(self, server: str | Iterable[str] | None = None, **options: Any) -> None:
        #: The underlying async client, for creating references. Run its calls only through `wait`.
        self.client = Client(server, **options)
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._closed = False
        #: The number of calls in flight.
        self._busy = 0
        #: The query results that are being read. Stopping the loop would silently cut them short.
        self._readers: weakref.WeakSet[AsyncGenerator[Any]] = weakref.WeakSet()
        _CLIENTS.add(self)

    def __enter__(self) -> BlockingClient:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def wait(self, call: Coroutine[Any, Any, T]) -> T:
        """Runs a call and returns its result, or raises its exception."""
        try:
            loop = self._begin()
        except BaseException:
            call.close()
            raise
        running = asyncio.run_coroutine_threadsafe(call, loop)
        try:
            return running.result()
        except BaseException:
            running.cancel()  # for example, after Ctrl-C
            raise
        finally:
            with self._lock:
                self._busy -= 1

    def each(self, items: AsyncIterable[T]) -> Iterator[T]:
        """Iterates synchronously over an async iterator, such as a subscription or a streaming
        call. Propagates the iterator's exceptions.
        """
        iterator = aiter(items)
        while True:
            try:
                yield self.wait(_next(iterator))
            except StopAsyncIteration:
                return

    def _iterate(self, items: AsyncGenerator[T]) -> Generator[T]:
        # The event loop closes `items` when the reader drops it.
        self._readers.add(items)
        try:
            yield from self.each(items)
        finally:
            self._readers.discard(items)

    def call(
        self,
        actor_type: str,
        key: str,
        action: str,
        argument: Any = None,
        **options: Unpack[CallOptions],
    ) -> Any:
        """Calls an action by name with a JSON argument and returns its reply. Raises
        `CallError`.
        """
        return self.wait(self.client.call(actor_type, key, action, argument, **options))

    def send(
        self,
        actor_type: str,
        key: str,
        action: str,
        argument: Any = None,
        **options: Unpack[SendOptions],
    ) -> Accepted:
        """Sends a one-way call by name, without waiting for it to run. Raises `CallError`."""
        return self.wait(self.client.send(actor_type, key, action, argument, **options))

    def close(self) -> None:
        """Closes the connection and stops the thread."""
        with self._lock:
            self._closed = True
            self._end()

    def _end(self) -> None:
        """Stops the thread. The next call starts a new one."""
        loop, self._loop = self._loop, None
        if loop is None or self._thread is None or self._process != os.getpid():
            return  # not running, or owned by the parent process
        asyncio.run_coroutine_threadsafe(self.client.disconnect(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        self._thread.join()

    def _begin(self) -> asyncio.AbstractEventLoop:
        """Counts a new call and returns the event loop, starting it if necessary."""
        with self._lock:
            if self._closed:
                raise RuntimeError("the client is closed")
            if self._loop is None:
                self._process = os.getpid()
                self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(
                    target=_run, args=(self._loop,), name="callboard-client", daemon=True
                )
                self._thread.start()
            elif self._process != os.getpid():
                raise RuntimeError(
                    f"this process was forked while process {self._process} had a call in flight "
                    "on this client; fork while no call is in flight, or use the start method "
                    "spawn"
                )
            self._busy += 1
            return self._loop


#: All blocking clients in this process. gRPC connections do not survive a fork, so they are closed
#: before each fork and reopened by the next call, in both parent and child. This supports web
#: servers that load the application and then fork their workers.
_CLIENTS: weakref.WeakSet[BlockingClient] = weakref.WeakSet()
_forking: list[BlockingClient] = []


def _before_fork() -> None:
    _forking[:] = list(_CLIENTS)
    ended = False
    for client in _forking:
        client._lock.acquire()
        if client._loop is not None and not client._busy and not client._readers:
            client._end()
            ended = True
    if ended:
        gc.collect()  # gRPC stops its threads when the last channel is collected


def _after_fork() -> None:
    for client in _forking:
        client._lock.release()
    _forking.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork
    )


def _run(loop: asyncio.AbstractEventLoop) -> None:
    """Runs a loop until it is stopped, then cancels and awaits its remaining tasks."""
    asyncio.set_event_loop(loop)
    loop.run_forever()
    left = asyncio.all_tasks(loop)
    for task in left:
        task.cancel()
    loop.run_until_complete(asyncio.gather(*left, return_exceptions=True))
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()


async def _next(items: AsyncIterator[T]) -> T:
    return await anext(items)
