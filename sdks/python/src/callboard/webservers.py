"""Detects when the web servers in this process have shut down."""

import asyncio
import os
import socket
import stat
from collections.abc import Iterator

#: How long a server may take to stop listening. A server that takes longer, such as a metrics
#: endpoint, is assumed not to be shutting down.
STOP_LISTENING_SECONDS_MAX = 5.0
_POLL_SECONDS = 0.05

#: A TCP port, or the path of a Unix socket.
_Port = int | str


class WebServers:
    """The servers that are listening in this process when the object is created."""

    def __init__(self, signalled: bool) -> None:
        """`signalled` is true if the program has its own signal handler, which may shut the servers
        down.
        """
        self._signalled = signalled
        self._ports = {port for port, listens in _sockets() if listens}

    async def closed(self, timeout: float) -> bool:
        """Waits until the servers that are shutting down have closed their connections. Returns
        False if that takes longer than `timeout` seconds.
        """
        loop = asyncio.get_running_loop()
        started_at = loop.time()
        while self._busy(loop.time() - started_at):
            if loop.time() - started_at >= timeout:
                return False
            await asyncio.sleep(_POLL_SECONDS)
        return True

    def _busy(self, waited: float) -> bool:
        if not self._ports:
            return False
        sockets = list(_sockets())
        stopped = self._ports - {port for port, listens in sockets if listens}
        if stopped:
            return any(port in stopped for port, _ in sockets)
        # No server has stopped listening yet. A program without a signal handler stops its server
        # only after the host, so in that case wait only if a connection is open. Limit the wait:
        # the connection may carry a request, but it may also be idle for minutes.
        connected = any(port in self._ports and not listens for port, listens in sockets)
        return (self._signalled or connected) and waited < STOP_LISTENING_SECONDS_MAX


def _sockets() -> Iterator[tuple[_Port, bool]]:
    """The local port of each stream socket of this process, and whether the socket listens."""
    try:
        numbers = [int(name) for name in os.listdir("/dev/fd")]
    except OSError:
        return  # Windows
    for number in numbers:
        try:
            info = _inspect(number)
        except OSError:
            continue  # closed meanwhile
        if info is not None:
            yield info


def _inspect(number: int) -> tuple[_Port, bool] | None:
    if not stat.S_ISSOCK(os.fstat(number).st_mode):
        return None
    # This socket belongs to other code and must not be changed. Without SOCK_NONBLOCK, the
    # constructor would apply the default timeout to it.
    kind = socket.SOCK_STREAM | getattr(socket, "SOCK_NONBLOCK", 0)
    sock = socket.socket(type=kind, fileno=number)
    try:
        if sock.getsockopt(socket.SOL_SOCKET, socket.SO_TYPE) != socket.SOCK_STREAM:
            return None
        name = sock.getsockname()
        port = name[1] if isinstance(name, tuple) else os.fsdecode(name)
        return port, bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))
    finally:
        sock.detach()
