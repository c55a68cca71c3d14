"""The load generator. It uses raw sockets, because it shares the processors with the servers."""

import contextlib
import itertools
import re
import select
import socket
import time
from dataclasses import dataclass

from processes import TIMEOUT
from testbed import LOOPBACK

STEPS = 5
CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
# An odd factor scatters the ids like random ones, and never repeats an id.
SCATTER = 0x9E3779B97F4A7C15

_inputs = itertools.count()


class Caller:
    """A keep-alive HTTP/1.1 connection with one run in flight."""

    def __init__(self, connection: socket.socket, path: str) -> None:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.connection = connection
        self.template = (
            f"POST {path.format(id='%016x')} HTTP/1.1\r\nHost: {LOOPBACK}\r\n"
            "Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%b"
        ).encode()

    def send(self) -> None:
        self.input = next(_inputs)
        self.received = b""
        self.sent_at = time.monotonic()
        body = b"%d" % self.input
        self.connection.sendall(self.template % (self.input * SCATTER % 2**64, len(body), body))

    def receive(self) -> bool:
        """Returns whether the response is complete. Fails if it is not the run's correct result."""
        data = self.connection.recv(4096)
        assert data, "the server closed a connection"
        self.received += data
        head, separator, body = self.received.partition(b"\r\n\r\n")
        if not separator:
            return False
        length = CONTENT_LENGTH.search(head)
        assert length, self.received
        if len(body) < int(length[1]):
            return False
        assert head.startswith(b"HTTP/1.1 200"), self.received
        assert int(body) == self.input + STEPS, f"the input {self.input} gave {body!r}"
        return True


@dataclass
class Load:
    seconds: float
    latencies: list[float]


def generate(port: int, path: str, in_flight: int, seconds: float) -> Load:
    """Starts runs for `seconds`, and waits for all of them. `path` has the placeholder {id}."""
    with contextlib.ExitStack() as stack:
        poller = stack.enter_context(select.epoll())
        callers = {}
        for _ in range(in_flight):
            connection = stack.enter_context(socket.create_connection((LOOPBACK, port)))
            callers[connection.fileno()] = Caller(connection, path)
            poller.register(connection, select.EPOLLIN)
        latencies = []
        started = time.monotonic()
        for caller in callers.values():
            caller.send()
        while callers:
            events = poller.poll(TIMEOUT)
            assert events, f"{len(callers)} runs did not finish in {TIMEOUT} s"
            for descriptor, _ in events:
                caller = callers[descriptor]
                if not caller.receive():
                    continue
                now = time.monotonic()
                latencies.append(now - caller.sent_at)
                if now < started + seconds:
                    caller.send()
                else:
                    poller.unregister(descriptor)
                    del callers[descriptor]
        return Load(time.monotonic() - started, latencies)
