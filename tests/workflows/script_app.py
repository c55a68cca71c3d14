"""Runs a node with the hosts of one language, and controls runs of Script over HTTP."""

import contextlib
import json
import os
import subprocess
import sys
import time
import uuid
from pathlib import Path

from language_hosts import SDK_LANGUAGES, host_command
from processes import Node, Server, eventually, kill_tree, request, run

HOSTS = [*SDK_LANGUAGES, "typescript-http", "http"]
LANGUAGES = os.environ.get("LANGUAGES", ",".join(HOSTS)).split(",")
FINISHED = {"completed", "failed", "cancelled", "terminated"}
#: How many seconds a run may take to reach an expected state.
RUN_TIMEOUT = float(os.environ.get("RUN_TIMEOUT", 60))


def wait_seconds(seconds):
    """For a test whose input is the time between two events."""
    end = time.time() + seconds
    eventually(lambda: time.time() > end)


class EphemeralNode(Node):
    """A node with a test clock."""

    def __init__(self):
        options = ["--ephemeral", "--port=0", "--admin-port=0"]
        Server.__init__(self, "dev", *options, env={"CALLBOARD__MCP__ENABLED": "true"})

    def advance(self, ms):
        """Returns the node's new time."""
        url = f"http://{self.started['adminAddress']}/clock/advance"
        headers = {"Content-Type": "application/json"}
        status, body = request(url, json.dumps({"ms": ms}).encode(), headers)
        assert status == 200, body
        return json.loads(body)["now_ms"]


class Run:
    def __init__(self, app, key, workflow="Script"):
        self.app = app
        self.id = key
        self.actor = f"{workflow}/{key}"

    def call(self, action, argument=None):
        return self.app.node.call(f"{self.actor}/{action}", argument)

    def rejection(self, action, argument=None):
        """Makes a call that must fail, and returns the error's reason."""
        return self.app.node.fail(f"{self.actor}/{action}", argument)[0]

    def signal(self, name, value=None):
        self.call(f"signal.{name}", value)

    def state(self):
        return self.app.node.state(self.actor) or {}

    def until(self, condition):
        """Returns the first state that meets a condition."""
        deadline = time.monotonic() + RUN_TIMEOUT
        while not ((state := self.state()) and condition(state)):
            assert state.get("status") not in FINISHED, json.dumps(state)
            assert time.monotonic() < deadline, json.dumps(state)
            time.sleep(0.02)
        return state

    def reaches(self, status):
        return self.until(lambda state: state["status"] == status)

    def waits(self, name, phase=None):
        def matches(operation):
            return operation["name"] == name and phase in (None, operation.get("state"))

        self.until(lambda state: any(map(matches, state.get("waiting", []))))
        return self

    def suspends(self, name):
        """Waits until the run has left its host, so that it can only continue by a replay."""
        self.waits(name).until(lambda state: not state.get("active"))
        return self

    def logs(self, name, event="step"):
        """Waits for an event of a body."""
        self.until(lambda _: name in self.names(event))
        return self

    def blocked(self):
        return self.reaches("blocked")["blocked"]

    def result(self):
        self.reaches("completed")
        return self.call("result")

    def failure(self, status="failed"):
        self.reaches(status)
        return self.rejection("result")

    def events(self, event="step"):
        lines = (self.app.folder / "events").read_text().split("\n")[:-1]
        own = (json.loads(line) for line in lines if self.id in line)
        return [it for it in own if it["run"] == self.id and it["event"] == event]

    def names(self, event="step"):
        return [it["name"] for it in self.events(event)]

    def undone(self):
        return [(it["name"], it["value"]) for it in self.events("undo")]

    def journal(self):
        return [it["value"] for it in self.app.node.state(f"{self.actor}/:log")["entries"]]


class App(contextlib.ExitStack):
    """A node and its hosts. Their output goes to the test's report."""

    def __init__(self, folder, language="python"):
        super().__init__()
        self.folder = folder
        self.language = language
        self.node = None
        self.token = ""
        self.hosts = {}
        self._runs = []
        (folder / "events").touch()

    def use(self, node):
        """Replaces the node and its hosts."""
        self.close()
        self.hosts = {}
        self.node = self.enter_context(node)
        self._start_host("targets", [sys.executable, Path(__file__).with_name("targets.py")])
        self.deploy("v1")

    def cli(self, *arguments):
        options = ["--server", self.node.address, "-o", "json"]
        result = run(*options, *arguments, env={"CALLBOARD_TOKEN": self.token})
        assert result.returncode == 0, result.stdout + result.stderr
        return json.loads(result.stdout or "null")

    def deploy(self, *versions):
        """Leaves one Script host for each version. Kills the others with SIGKILL first."""
        for version in self.hosts.keys() - set(versions):
            kill_tree(self.hosts.pop(version))
            eventually(lambda version=version: not self._is_connected(version))
        for version in set(versions) - self.hosts.keys():
            self.hosts[version] = self._start_host(version, host_command(self.language))

    def _start_host(self, version, command):
        env = os.environ | {
            "CALLBOARD_SERVER": self.node.address,
            "CALLBOARD_TOKEN": self.token,
            "CALLBOARD_HOST_NAME": version,
            "CALLBOARD_HOST_VERSION": version,
            "SCRIPT_DIRECTORY": str(self.folder),
        }
        process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL)
        self.callback(kill_tree, process)
        eventually(lambda: process.poll() is not None or self._is_connected(version))
        assert process.poll() is None, "the host has exited"
        return process

    def _is_connected(self, name):
        return any(it["name"] == name and it["types"] for it in self.cli("hosts", "list")["items"])

    def run(self, key=None, workflow="Script"):
        """Returns the handle of a run, without starting it."""
        self._runs.append(Run(self, key or uuid.uuid4().hex, workflow))
        return self._runs[-1]

    def start(self, *program):
        started = self.run()
        started.call("start", program)
        return started

    def release(self, name):
        """Ends the wait of the bodies that have `until=name`."""
        (self.folder / name).touch()

    def ledger(self, key):
        return self.node.call(f"Ledger/{key}/entries")

    def reset(self):
        """Ends the previous test's runs, which would hold up the test clock."""
        while self._runs:
            self.node.post(f"{self._runs.pop().actor}/terminate")
        self.deploy("v1")
