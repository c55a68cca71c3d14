"""Detects when the web servers in this process have shut down."""

from __future__ import annotations

import asyncio
import os
import socket
import stat
from collections.abc import Iterator

#: How long a server may take to stop listening. One that takes longer, such as a metrics
#: endpoint, is not shutting down.
STOP_LISTENING_SECONDS_MAX = 5.0
_POLL_SECONDS = 0.05

#: A TCP port, or the path of a Unix socket.
_Port = int | str


class WebServers:
    """The servers that are listening in this process when the object is created."""

    def __init__(self, signalled: bool) -> None:
        """`signalled` is true if the program has its own handler, which may shut them down."""
        self._signalled = signalled
        self._ports = {port for port, listens in _sockets() if listens}

    async def closed(self, timeout: float) -> bool:
        """Waits until the servers that stop listening have closed their connections. False if that
        took longer than `timeout` seconds.
        """
        loop = asyncio.get_running_loop()
        began = loop.time()
        while self._busy(loop.time() - began):
            if loop.time() - began >= timeout:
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
        # Without a handler the program stops its server after the host. Open connections may
        # carry a request, or be idle for minutes.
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
            found = _inspect(number)
        except OSError:
            continue  # closed meanwhile
        if found is not None:
            yield found


def _inspect(number: int) -> tuple[_Port, bool] | None:
    if not stat.S_ISSOCK(os.fstat(number).st_mode):
        return None
    # SOCK_NONBLOCK keeps the constructor from applying a default timeout to another owner's socket.
    kind = socket.SOCK_STREAM | getattr(socket, "SOCK_NONBLOCK", 0)
    one = socket.socket(type=kind, fileno=number)
    try:
        if one.getsockopt(socket.SOL_SOCKET, socket.SO_TYPE) != socket.SOCK_STREAM:
            return None
        name = one.getsockname()
        port = name[1] if isinstance(name, tuple) else os.fsdecode(name)
        return port, bool(one.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))
    finally:
        one.detach()
