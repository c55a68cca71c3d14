"""Runs real nodes and proxies for the tests."""

import contextlib
import json
import os
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
CALLBOARD = os.environ.get("CALLBOARD", str(TARGET / "debug/callboard"))
TIMEOUT = 120
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def eventually(condition):
    """Polls a condition in another process, and returns its first true value."""
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.02)
    return value


def request(url, body=None, headers=None):
    """Sends a GET, or a POST if there is a body. Returns the status and the response's body."""
    try:
        response = OPENER.open(urllib.request.Request(url, body, headers or {}), timeout=TIMEOUT)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read()


def run(*arguments, env=None):
    """Runs a `callboard` command to its end."""
    return subprocess.run(
        [CALLBOARD, *map(str, arguments)],
        env=os.environ | (env or {}),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )


def descendants(pid):
    """Returns the ids of a running process's children, and of their children."""
    found = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(path.read_text().rsplit(")", 1)[1].split()[1]) == pid:
                found += [int(path.parent.name), *descendants(int(path.parent.name))]
    return found


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


def kill_tree(process):
    for pid in [process.pid, *descendants(process.pid)] if process.poll() is None else []:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    process.wait()


class Server:
    """A `callboard` command that prints its address when it has started."""

    def __init__(self, *arguments, env=None, cwd=None, program=CALLBOARD):
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 - it lives as long as this object
        self.process = subprocess.Popen(
            [program, "-o", "jsonl", *map(str, arguments)],
            env=os.environ | (env or {}),
            cwd=cwd,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=self._log,
            start_new_session=True,
        )
        line = self.process.stdout.readline()
        assert line, self.log()
        self.started = json.loads(line)
        self.address = self.started["address"]

    def log(self):
        return os.pread(self._log.fileno(), 1 << 24, 0).decode(errors="replace")

    def kill(self):
        kill_tree(self.process)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        print(self.log()[-8000:])


class Node(Server):
    def __init__(self, data, *arguments, port=0, **options):
        ports = ["--port", port, "--admin-port", 0]
        super().__init__("dev", "--data", data, *ports, *arguments, **options)

    def post(self, path, argument=None, headers=None, system="default"):
        """Calls `TYPE/KEY/ACTION` once. Returns the status, and the reply or error."""
        url = f"http://{self.address}/v1/{system}/{path}"
        status, body = request(url, json.dumps(argument).encode(), headers)
        return status, json.loads(body or "null")

    def call(self, path, argument=None, **options):
        status, reply = self.post(path, argument, **options)
        assert status in (200, 202), reply
        return reply

    def fail(self, path, argument=None, **options):
        """Makes a call that must fail. Returns the error's reason and message."""
        status, error = self.post(path, argument, **options)
        assert status >= 400, error
        return error["details"][0]["reason"], error["message"]

    def state(self, actor, system="default"):
        status, body = request(f"http://{self.address}/v1/{system}/{actor}")
        return json.loads(body) if status == 200 else None

    def run(self, *arguments):
        result = run("--server", self.address, *arguments)
        assert result.returncode == 0, result.stderr
        return result.stdout


class Proxy(Server):
    def __init__(self, node, *arguments, **options):
        super().__init__("--server", node.address, "proxy", *arguments, **options)

    def problem(self):
        """Returns why the proxy is not ready, or an empty text."""
        status, body = request(f"http://{self.address}/health/readiness")
        return "" if status == 200 else json.loads(body)["cause"]

    def ready(self):
        eventually(lambda: not self.problem())
        return self
