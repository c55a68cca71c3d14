"""Runs databases, nodes and hosts, and calls the nodes over HTTP."""

import contextlib
import http.client
import json
import os
import random
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
import uuid
from decimal import Decimal
from pathlib import Path

from processes import CALLBOARD, OPENER, ROOT, TIMEOUT, eventually, kill_tree, request, run

ENCRYPTED = {"STORE__ENCRYPTION_KEYS": "first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="}
SECURED = {"ACCESS__REQUIRED": "true", "ACCESS__ADMIN_KEY": "the-admin-key-of-this-test-node-1"}
SCRIPTS = {
    "postgres": [ROOT / "tests/scripts/postgres.sh"],
    "mariadb": [ROOT / "tests/scripts/mysql.sh", "mariadb"],
    "mysql": [ROOT / "tests/scripts/mysql.sh", "mysql"],
}
HOST = Path(__file__).with_name("host.py")
RESERVED = []
ROUNDS = int(os.environ.get("CALLBOARD_QUERIES_ROUNDS", "1"))
SEED = int(os.environ.get("CALLBOARD_QUERIES_SEED", random.randrange(1 << 32)))


def free_address():
    """Reserves a port in the same way as tests/src/ports.rs, so that a node can restart on it."""
    while True:
        address = ("127.0.0.1", random.randrange(20_000, 32_000))
        RESERVED.append(socket.socket(type=socket.SOCK_DGRAM))
        with contextlib.suppress(OSError), socket.create_server(address):
            RESERVED[-1].bind(address)
            return f"127.0.0.1:{address[1]}"


def open_url(url: str, body: bytes | None, headers: dict[str, str]) -> http.client.HTTPResponse:
    """Returns the response, even if its status is an error."""
    try:
        return OPENER.open(urllib.request.Request(url, body, headers), timeout=TIMEOUT)
    except urllib.error.HTTPError as refusal:
        return refusal


class CallError(Exception):
    """An error response. Its text is the reason, followed by the message."""

    def __init__(self, error):
        super().__init__(f"{error['details'][0]['reason']}: {error['message']}")


class Client:
    def __init__(self, addresses, token=""):
        self.addresses = addresses
        self.token = token
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}

    def with_headers(self, headers: dict[str, str]) -> Client:
        client = Client(self.addresses, self.token)
        client.headers = self.headers | headers
        return client

    def exchange(self, path: str, argument: object) -> tuple[bytes, http.client.HTTPMessage]:
        """Retries at any of the nodes, like an SDK. Sends a GET if the argument is None."""
        headers = self.headers | {"Idempotency-Key": str(uuid.uuid4())}
        body = None if argument is None else json.dumps(argument).encode()
        deadline = time.monotonic() + TIMEOUT
        while True:
            url = f"http://{random.choice(self.addresses)}/v1/default{path}"
            try:
                with open_url(url, body, headers) as response:
                    status, reply = response.status, response.read()
            except (OSError, http.client.HTTPException) as error:
                status, reply = 503, error
            if status == 200:
                return reply, response.headers
            if status not in (503, 504):
                raise CallError(json.loads(reply))
            assert time.monotonic() < deadline, reply
            time.sleep(0.05)

    def send(self, path, argument):
        return json.loads(self.exchange(path, argument)[0] or "null")

    def query_once(self, name):
        """Returns a page of a declared query. Unlike `call`, it does not wait for a build."""
        while True:
            status, reply = request(f"http://{random.choice(self.addresses)}/v1/default/{name}")
            if status == 200:
                return json.loads(reply)
            error = CallError(json.loads(reply))
            if status != 503 or "INDEX_NOT_READY" in str(error):
                raise error

    def call(self, path, **argument):
        return self.send(f"/{path}", argument)

    def page(self, sql, **options):
        return self.send(":query", {"sql": sql, **options})

    def explain(self, sql: str, **options: object) -> dict:
        """Returns a page whose numbers are exact, with the additional field `plan`."""
        explaining = self.with_headers({"callboard-explain": "true"})
        reply, headers = explaining.exchange(":query", {"sql": sql, **options})
        page = json.loads(reply, parse_float=Decimal)
        return page | {"plan": json.loads(headers["callboard-plan"])}

    def rows(self, sql, **options):
        page = self.page(sql, **options)
        rows = page["rows"]
        while page["nextCursor"]:
            page = self.page(sql, **options, cursor=page["nextCursor"])
            rows += page["rows"]
        return rows

    def keys(self, sql, **options):
        return [row["key"] for row in self.rows(f"SELECT _key {sql}", **options)]

    def log(self, actor, options="limit=1000"):
        entries = self.send(f"/{actor}/:log?{options}", None)["entries"]
        return [(entry["position"], entry["value"]) for entry in entries]

    def stream(self, path):
        url = f"http://{self.addresses[0]}/v1/default/{path}"
        with open_url(url, None, self.headers | {"Accept": "application/x-ndjson"}) as lines:
            if lines.status != 200:
                raise CallError(json.load(lines))
            for message in (json.loads(line) for line in lines if line.strip()):
                if "error" in message:
                    raise CallError(message["error"])
                yield message["result"]

    def watch(self, path):
        """Yields the rows of a live query after each message."""
        rows = []
        for message in self.stream(path):
            rows = message.get("rows", rows)
            for change in message.get("changes", []):
                rows[change["index"] : change["index"] + change["remove"]] = change["insert"]
            yield list(rows)

    def attempt(self, *arguments):
        options = ["-o", "json", "--timeout", "100s", "--server", self.addresses[0]]
        return run(*options, *arguments, env={"CALLBOARD_TOKEN": self.token})

    def run(self, *arguments):
        result = self.attempt(*arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        return json.loads(result.stdout or "null")

    def create_user(self, name: str, role: str, *limits: str) -> Client:
        key = self.run("keys", "create", name, "--role", role, *limits)
        return Client(self.addresses, key["secret"])

    def states(self, actor_type):
        """Reads all states with an export, which uses neither indexes nor the query engine."""
        result = self.attempt("export", "--type", actor_type, "--no-logs", "-o", "table")
        assert result.returncode == 0, result.stderr
        actors = (json.loads(line) for line in result.stdout.split("\n") if line)
        return {actor["key"]: actor.get("state") or {} for actor in actors}


class Node:
    def __init__(self, data):
        self.data = data
        self.address, self.admin, self.peer = free_address(), free_address(), free_address()
        self.process = None

    def is_ready(self):
        assert self.process.poll() is None, "the node has exited"
        with contextlib.suppress(OSError):
            return request(f"http://{self.admin}/readyz")[0] == 200

    def metric(self, name: str) -> float:
        """Returns the sum over all labels."""
        lines = request(f"http://{self.admin}/metrics")[1].decode().splitlines()
        own = (line for line in lines if line.startswith((f"{name} ", f"{name}{{")))
        return sum(float(line.split()[-1]) for line in own)


class Deployment(contextlib.ExitStack):
    """All processes of one test. Their output goes to the test's report."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.settings = {}
        self.clock = {}
        self.nodes = []
        self.client = None

    def spawn(self, *command, env=None, **options):
        process = subprocess.Popen(command, env=os.environ | (env or {}), text=True, **options)
        self.callback(kill_tree, process)
        return process

    def use_database(self, kind):
        """Returns the URL and the directory of a new server."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        server = self.enter_context(subprocess.Popen([*SCRIPTS[kind], "run"], **pipes))
        self.settings["STORE__URL"] = server.stdout.readline().strip()
        assert self.settings["STORE__URL"], f"{kind} did not start"
        return self.settings["STORE__URL"], server.stdout.readline().strip()

    def start(self, count=1, data="node", **settings):
        self.settings |= settings
        self.nodes = [Node(self.folder / f"{data}{number}") for number in range(count)]
        if count > 1:
            self.settings |= {
                "CLUSTER__PEERS": ",".join(node.peer for node in self.nodes),
                "CLUSTER__BOOTSTRAP_EXPECT": str(count),
                "CLUSTER__SECRET": uuid.uuid4().hex * 2,
            }
        self.launch(*self.nodes)
        addresses = [node.address for node in self.nodes]
        self.client = Client(addresses, self.settings.get("ACCESS__ADMIN_KEY", ""))
        return self.client

    def set_clock(self, unix_seconds: float) -> None:
        """Sets the wall clock of the nodes that start from now on."""
        subprocess.run([ROOT / "tests/scripts/tools.sh", "debian", "libfaketime"], check=True)
        self.clock = {
            "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
            "FAKETIME": f"{unix_seconds - time.time():+.0f}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def environment(self):
        return self.clock | {f"CALLBOARD__{name}": value for name, value in self.settings.items()}

    def launch(self, *nodes):
        for node in nodes:
            flags = ["--listen", node.address, "--admin", node.admin, "--peer-listen", node.peer]
            node.process = self.spawn(
                CALLBOARD, "serve", "--data", node.data, *flags, env=self.environment()
            )
        eventually(lambda: all(node.is_ready() for node in nodes))

    def restart(self, node: Node) -> None:
        kill_tree(node.process)
        self.launch(node)

    def start_host(self, *program, version=None, **options):
        """Returns the process, and the name by which `callboard hosts list` shows it."""
        name = uuid.uuid4().hex
        env = {
            "CALLBOARD_SERVER": ",".join(self.client.addresses),
            "CALLBOARD_TOKEN": self.client.token,
            "CALLBOARD_HOST_NAME": name,
            "CALLBOARD_HOST_VERSION": name if version is None else version,
        }
        return self.spawn(sys.executable, *program, env=env, **options), name

    def sessions(self):
        nodes = (Client([address], self.client.token) for address in self.client.addresses)
        return [it for node in nodes for it in node.run("hosts", "list")["items"]]

    def run_host(self, *program, version=None):
        process, name = self.start_host(*program, version=version)

        def has_registered():
            assert process.poll() is None, "the host has exited"
            own = [it for it in self.sessions() if it["name"] == name and it["types"]]
            return len(own) == len(self.nodes)

        eventually(has_registered)
        process.name = name
        return process

    def host(self, replacing=None, version=None, **types):
        """Starts host.py, and then stops the host that it replaces."""
        process = self.run_host(HOST, json.dumps(types), version=version)
        if replacing:
            self.stop(replacing)
        return process

    def stop(self, host):
        kill_tree(host)
        eventually(lambda: all(it["name"] != host.name for it in self.sessions()))

    def rejection(self, **types):
        """Returns the output of a host whose registration must fail."""
        process, _ = self.start_host(HOST, json.dumps(types), stderr=subprocess.PIPE)
        output = process.communicate(timeout=TIMEOUT)[1]
        assert process.returncode != 0
        return output

    def load(self, actor_type, states):
        lines = (
            json.dumps({"type": actor_type, "key": key, "state": state})
            for key, state in states.items()
        )
        file = self.folder / f"{uuid.uuid4().hex}.jsonl"
        file.write_text("\n".join(lines))
        self.client.run("import", "--on-conflict=replace", file)
        file.unlink()
