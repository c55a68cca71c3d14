"""A worker process's side of the control socket to its supervisor.

Each message is one line of JSON. The supervisor sends {"credits", "identity"}, and later
{"permanent"} to start the drain. The worker sends {"nodes", "reason"} whenever its health changes,
and {"error"} before it fails.
"""

import asyncio
import atexit
import contextlib
import json
import os
import signal
import socket
import sys
import threading
import time
import traceback
from collections.abc import Callable
from types import TracebackType
from typing import Any, NoReturn

from .errors import HostError
from .health import HostHealth
from .signals import SHUTDOWN_SIGNALS
from .workerlaunch import WORKER_OPTION

#: How long a worker may take to exit after the drain timeout.
EXIT_SECONDS = 3.0
#: The length at which an error or a health reason is truncated.
TEXT_CHARS_MAX = 4000
#: How often a worker checks that its parent is alive. The socket alone does not show this, because
#: a fork of the supervisor may hold it open.
_PARENT_CHECK_SECONDS = 0.5


def encode_message(**fields: object) -> bytes:
    """Encodes a message for the control socket."""
    return json.dumps(fields).encode() + b"\n"


class Worker:
    """The link from this process to its supervisor."""

    def __init__(self, descriptor: int, supervisor: int) -> None:
        self._socket = socket.socket(fileno=descriptor)
        self._socket.set_inheritable(False)
        self._socket.settimeout(_PARENT_CHECK_SECONDS)
        self._supervisor = supervisor
        self._received = b""
        self._assigned = False
        self._reported: HostHealth | None = None
        self.pid = os.getpid()
        #: Whether the supervisor has requested a permanent drain.
        self.permanent = False
        sys.excepthook = self._report_uncaught

    def begin(self, identity: str, drain_timeout: float, stop: Callable[[], None]) -> int:
        """Returns this worker's credits. Calls `stop` on the running loop when the worker must
        drain. Raises `HostError` if the supervisor's host has another identity.
        """
        loop = asyncio.get_running_loop()
        for number in SHUTDOWN_SIGNALS:
            loop.remove_signal_handler(number)
            signal.signal(number, self._ignore_signal)
        assignment = self._receive()
        self._assigned = True
        if assignment is None:
            self.exit()
        if assignment["identity"] != identity:
            raise HostError(
                f"the worker's host has {identity}, but the supervisor's has "
                f"{assignment['identity']}; the program must start the same host each time it runs"
            )
        # A thread can end the process even if an action blocks the event loop.
        threading.Thread(
            target=self._follow_supervisor,
            args=(lambda: loop.call_soon_threadsafe(stop), drain_timeout),
            name="callboard-worker",
            daemon=True,
        ).start()
        return int(assignment["credits"])

    def report(self, health: HostHealth) -> None:
        """Sends the worker's health to the supervisor, if it has changed."""
        reason = health.reason and health.reason[:TEXT_CHARS_MAX]
        if health != self._reported and self._send(nodes=health.nodes, reason=reason):
            self._reported = health

    def exit(self, error: HostError | None = None) -> NoReturn:
        """Ends the process. SystemExit would run the code after the host, in `finally` blocks and
        in frameworks that catch it.
        """
        try:
            if error is not None:
                self._send(error=str(error)[:TEXT_CHARS_MAX])
            if multiprocessing := sys.modules.get("multiprocessing"):
                for child in multiprocessing.active_children():  # process pools
                    child.terminate()
            atexit._run_exitfuncs()  # flushes logs and traces
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(0 if error is None else 1)

    def _ignore_signal(self, number: int, _: object) -> None:
        """Leaves a signal for the process group to the supervisor, whose web server may still need
        the actors. With SIG_IGN, the worker's subprocesses would ignore the signal too.
        """
        if os.getpid() != self.pid:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    def _follow_supervisor(self, stop: Callable[[], object], drain_timeout: float) -> None:
        drain = self._receive()
        self.permanent = drain is not None and drain["permanent"]
        with contextlib.suppress(RuntimeError):  # the loop is closed
            stop()
        if drain is None:
            time.sleep(min(drain_timeout + EXIT_SECONDS, threading.TIMEOUT_MAX / 2))
        else:
            self._receive()  # returns if a second signal ends the supervisor
        os._exit(1)

    def _receive(self) -> Any:
        """Blocks until the next message arrives. Returns None if the supervisor has ended."""
        while b"\n" not in self._received:
            try:
                data = self._socket.recv(4096)
            except TimeoutError:
                if os.getppid() == self._supervisor:
                    continue
                return None
            except OSError:
                return None
            if not data:
                return None
            self._received += data
        line, _, self._received = self._received.partition(b"\n")
        return json.loads(line)

    def _send(self, **fields: object) -> bool:
        try:
            self._socket.sendall(encode_message(**fields))
        except OSError:
            return False
        return True

    def _report_uncaught(
        self, kind: type[BaseException], error: BaseException, trace: TracebackType | None
    ) -> None:
        """Passes the error to the supervisor, so that it is shown once and not by every worker."""
        text = "".join(traceback.format_exception(error)).strip()
        # If a process exits with unread data, its peer may get a reset instead of the message.
        if not self._assigned and os.getpid() == self.pid:
            self._receive()
        if os.getpid() != self.pid or not self._send(error=text[-TEXT_CHARS_MAX:]):
            sys.__excepthook__(kind, error, trace)


# Remove the option, because multiprocessing passes interpreter options on to its processes.
_option = sys._xoptions.pop(WORKER_OPTION, None)
_WORKER = Worker(*map(int, _option.split(","))) if _option else None


def current_worker() -> Worker | None:
    """Returns the link to the supervisor, or None if this process is not a worker."""
    return _WORKER if _WORKER is not None and _WORKER.pid == os.getpid() else None
