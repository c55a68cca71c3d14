"""gRPC channels to nodes: keepalive, fork safety, and batching of outgoing messages."""

import asyncio
import os
import socket
import stat
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, Generic, TypeVar

import grpc.aio
from google.protobuf.message import Message

from .addresses import is_loopback

B = TypeVar("B", bound=Message)

_FORKS = "GRPC_ENABLE_FORK_SUPPORT"

_OPTIONS = [
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
    # The node announces and enforces its own limits.
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    # The SDK has its own reconnect backoff, so a new channel must not inherit gRPC's.
    ("grpc.use_local_subchannel_pool", 1),
    # Despite its name, this is the timeout of a connection attempt.
    ("grpc.min_reconnect_backoff_ms", 5_000),
    ("grpc.initial_reconnect_backoff_ms", 50),
    # Keep gRPC's reconnect backoff short. Unary calls reuse their channel, and they fail
    # immediately while that channel is waiting to reconnect.
    ("grpc.max_reconnect_backoff_ms", 200),
    # Allow frequent DNS lookups, because a node may restart with another IP address. gRPC's default
    # is 30 s between lookups.
    ("grpc.dns_min_time_between_resolutions_ms", 500),
]


def _keepalive(seconds: int, timeout_ms: int) -> list[tuple[str, int]]:
    return [
        ("grpc.keepalive_time_ms", 1000 * seconds),
        ("grpc.keepalive_timeout_ms", timeout_ms),
        # This timeout closes the connection to an unresponsive node. The default is one minute.
        ("grpc.http2.ping_timeout_ms", timeout_ms),
    ]


#: Keepalive timeouts. gRPC sets them on its sockets as TCP_USER_TIMEOUT. The values are unusual on
#: purpose: a forked process uses them to recognize the SDK's sockets.
_TIMEOUTS_MS = (10_007, 5_007)

# Without keepalive, a half-open connection would hang forever.
_DEFAULT_KEEPALIVE = _keepalive(20, _TIMEOUTS_MS[0])
# Detects a dead node early enough to retry calls on another node within the default timeout.
_FAILOVER_OPTIONS = _keepalive(10, _TIMEOUTS_MS[1])


def open_channel(
    server: str, credentials: grpc.ChannelCredentials | None = None, *, failover: bool = False
) -> grpc.aio.Channel:
    """Opens a channel to a node, in plain text if there are no credentials. Set `failover` if other
    nodes are available, to detect an unresponsive node sooner.
    """
    options = [*_OPTIONS, *(_FAILOVER_OPTIONS if failover else _DEFAULT_KEEPALIVE)]
    if is_loopback(server):  # an HTTP proxy cannot reach a loopback address
        options.append(("grpc.enable_http_proxy", 0))
    check_fork()
    with _no_grpc_in_forks():
        if credentials is None:
            channel = grpc.aio.insecure_channel(server, options=options)
        else:
            channel = grpc.aio.secure_channel(server, credentials, options=options)
    _channels.add(channel)
    return channel


def check_fork() -> None:
    """Raises `ForkedError` if a fork has made gRPC unusable in this process. Calls would otherwise
    hang until they time out.
    """
    if _unusable_pid == os.getpid():
        raise ForkedError(
            "this process was forked while its parent had connections to Callboard, and gRPC does "
            "not survive a fork; use the start method spawn or forkserver, or connect only after "
            "the fork"
        )


class ForkedError(RuntimeError):
    """This process cannot connect, because it was forked while its parent had open channels."""


#: The channels that have not been garbage collected yet.
_channels: weakref.WeakSet[Any] = weakref.WeakSet()
#: The id of the forked process in which gRPC is unusable, or 0.
_unusable_pid = 0


def _forked() -> None:
    global _unusable_pid
    if len(_channels):
        _unusable_pid = os.getpid()
        _release_sockets()


def _release_sockets() -> None:
    """Releases the SDK's inherited sockets in a forked process.

    A node notices that a host was killed only when no process holds the host's socket. The workers
    of a process pool may outlive the host, so they must not keep their copy open.
    """
    try:
        numbers = [int(name) for name in os.listdir("/proc/self/fd")]
    except OSError:
        return  # not Linux
    null = os.open(os.devnull, os.O_RDWR)
    for number in filter(_is_connection, numbers):
        # Point the descriptor at the null device instead of closing it. A closed descriptor's
        # number could be reused for another file, which gRPC would then write to.
        os.dup2(null, number, inheritable=False)
    os.close(null)


def _is_connection(number: int) -> bool:
    try:
        if not stat.S_ISSOCK(os.fstat(number).st_mode):
            return False
        sock = socket.socket(fileno=number)
    except OSError:
        return False  # no longer open
    try:
        return sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) in _TIMEOUTS_MS
    except OSError:
        return False  # not TCP
    finally:
        sock.detach()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forked)


@contextmanager
def _no_grpc_in_forks() -> Iterator[None]:
    """Disables gRPC's fork support while a channel is created.

    gRPC reads the setting when it creates its first channel. By default, gRPC restarts its threads
    in a forked child, and those threads use the parent's connections. The workers of a process pool
    would then consume messages meant for the parent.
    """
    if _FORKS in os.environ:
        yield
        return
    os.environ[_FORKS] = "0"
    try:
        yield
    finally:
        os.environ.pop(_FORKS, None)


class SendBuffer(Generic[B]):
    """Collects outgoing entries into batches. A batch is sent after the event loop has run the
    callbacks that were ready.

    The next batch fills while one is being written, so batches grow with the load.
    """

    def __init__(self, new_batch: Callable[[], B]) -> None:
        self._new_batch = new_batch
        self._batch: B | None = None
        self._bytes = 0
        self._full: deque[B] = deque()
        self._wake: asyncio.Future[None] | None = None
        self._closed = False
        #: The approximate size limit of a batch in bytes. A single entry may exceed it.
        self.bytes_max = 1 << 20

    def batch(self, size: int) -> B:
        """Returns the batch to which to add an entry of about `size` bytes."""
        size += 48  # ids and field headers
        batch = self._batch
        if batch is not None and self._bytes + size > self.bytes_max:
            self._full.append(batch)
            batch = None
        if batch is None:
            batch = self._batch = self._new_batch()
            self._bytes = 0
            if self._wake is not None and not self._wake.done():
                self._wake.set_result(None)
        self._bytes += size
        return batch

    @property
    def closed(self) -> bool:
        """True once `close` was called."""
        return self._closed

    def close(self) -> None:
        """Makes `pump` return once all batches are sent."""
        self._closed = True
        if self._wake is not None and not self._wake.done():
            self._wake.set_result(None)

    async def pump(
        self,
        write: Callable[[B], Awaitable[Any]],
        hold: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Writes batches until `close`. `hold` can delay a batch that is not full yet."""
        loop = asyncio.get_running_loop()
        while True:
            if hold is not None and self._batch is not None and not self._full:
                await hold()
            if self._full:
                await write(self._full.popleft())
            elif self._batch is not None:
                batch, self._batch = self._batch, None
                await write(batch)
            elif self._closed:
                return
            else:
                self._wake = loop.create_future()
                await self._wake
                self._wake = None
