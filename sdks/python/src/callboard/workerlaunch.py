"""Starts a worker process by running the program's own command line again.

A fork would not work: gRPC does not survive one, and the workers would share the program's database
connections. `multiprocessing` would need a `__main__` guard, and actors that can be pickled.
"""

import asyncio
import contextlib
import os
import socket
import sys
import threading
from pathlib import Path

#: The interpreter option (-X) that marks a worker. Unlike an environment variable, it does not
#: reach the worker's subprocesses, and it survives a program that clears its environment.
WORKER_OPTION = "callboard_worker"

#: Linux's process flag PF_FORKNOEXEC.
_FORKED_WITHOUT_EXEC = 0x40

# A worker repeats the program's changes to these, so it must start from the original values.
_ENVIRONMENT = dict(os.environ)
_DIRECTORY: str | None = None
with contextlib.suppress(OSError):
    _DIRECTORY = os.getcwd()
_IMPORTED_BY = os.getpid()


async def launch(control: socket.socket) -> asyncio.subprocess.Process:
    """Starts a worker that inherits the socket. Raises OSError."""
    return await asyncio.create_subprocess_exec(
        sys.executable,
        f"-X{WORKER_OPTION}={control.fileno()},{os.getpid()}",
        *sys.orig_argv[1:],
        cwd=_DIRECTORY,
        env=_ENVIRONMENT,
        stdin=asyncio.subprocess.DEVNULL,
        pass_fds=[control.fileno()],
    )


def obstacle() -> str | None:
    """Returns the reason why this program cannot be run again as a worker, or None."""
    if os.name != "posix":
        return "Windows is not supported"
    main = sys.modules.get("__main__")
    if "_pytest" in sys.modules and "PYTEST_CURRENT_TEST" in os.environ:
        return "each worker would run pytest again"
    if getattr(main, "__package__", None) == "unittest":
        return "each worker would run unittest again"
    if getattr(sys, "frozen", False) or not sys.executable:
        return "the program is frozen or embeds Python"
    if hasattr(sys, "ps1") or len(sys.orig_argv) < 2 or sys.argv[:1] in ([""], ["-"]):
        return "the program is interactive or was read from standard input"
    if _is_child_process():
        return (
            "this process was started by a fork or by multiprocessing, as in gunicorn, "
            "uvicorn --workers and uvicorn --reload"
        )
    if threading.current_thread() is not threading.main_thread():
        return "the host does not run on the main thread"
    return None


def _is_child_process() -> bool:
    multiprocessing = sys.modules.get("multiprocessing")
    if os.getpid() != _IMPORTED_BY or (multiprocessing and multiprocessing.parent_process()):
        return True
    try:
        flags = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[6]
    except OSError:
        return "gunicorn.arbiter" in sys.modules
    return bool(int(flags) & _FORKED_WITHOUT_EXEC)
