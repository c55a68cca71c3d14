"""Server processes that tests start, freeze, kill and start again."""

import contextlib
import os
import random
import signal
import socket
import subprocess
from dataclasses import dataclass, field

from processes import descendants, eventually, kill_tree

_reservations = []


def free_port():
    """Returns a port that stays free while its server restarts.

    It is below the ports of outgoing connections. A UDP socket reserves it against other suites.
    """
    while True:
        address = ("127.0.0.1", random.randrange(12_000, 30_000))
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        with contextlib.suppress(OSError), socket.socket() as probe:
            reservation.bind(address)
            probe.bind(address)
            _reservations.append(reservation)
            return address[1]
        reservation.close()


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Service:
    """A command whose output is appended to the file `log`. `ready` tells when it has started."""

    def __init__(self, log, command, ready=lambda: True, env=None):
        self.log_file, self.command, self.ready, self.env = log, command, ready, env or {}
        self.process = None

    def start(self):
        # No process may find the credentials or the proxy of the machine that runs the tests.
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("CALLBOARD_", "AWS_", "GOOGLE_", "GCE_"))
            and not name.lower().endswith("_proxy")
        }
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                list(map(str, self.command)),
                env=inherited | self.env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        eventually(lambda: self.process.poll() is not None or self.ready())
        assert self.process.poll() is None, self.log()[-4000:]
        return self

    def log(self):
        return self.log_file.read_text(errors="replace")

    def signal(self, number):
        for pid in [self.process.pid, *descendants(self.process.pid)]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def freeze(self):
        self.signal(signal.SIGSTOP)

    def thaw(self):
        self.signal(signal.SIGCONT)

    def kill(self):
        if self.process:
            kill_tree(self.process)


@dataclass
class Message:
    key: str | None
    payload: bytes | None
    id: str | None = None
    headers: dict[str, str] = field(default_factory=dict)


class Broker:
    """What the contract needs from a broker. `name` is a topic, stream or queue."""

    # The name of the broker's section in a source definition.
    kind: str
    # The process to freeze, kill and start again. It keeps its port and its messages.
    service: Service
    # The HOST:PORT values for --allow-host.
    hosts: list[str]
    # The secrets that the definitions name. The contract replaces the one named "password", if any.
    secrets: dict[str, str]

    def create(self, name):
        """Creates a topic or queue that accepts messages of 1,500,000 bytes, if the broker can."""
        raise NotImplementedError

    def source(self, name):
        """Returns the broker's section of a source, and `key` unless it is the message key."""
        raise NotImplementedError

    def sink(self, name):
        """Returns the definition of a sink."""
        raise NotImplementedError

    def publish(self, name, messages):
        """Publishes in order per key, and returns when the broker has stored all messages."""
        raise NotImplementedError

    def consume(self, name):
        """Returns the messages that arrived since the last call, without waiting long."""
        raise NotImplementedError

    def data(self, name):
        """Returns a folder with the events of a log. An older copy of it truncates the log."""
        raise NotImplementedError
