"""A node with authentication, a host and connector processes, each with the fewest permissions."""

import json
import os
import secrets
import shutil
import subprocess
import sys
import urllib.parse
from pathlib import Path

from processes import CALLBOARD, ROOT, TARGET, eventually, request, run
from services import Service, free_port, is_listening

CONNECT = os.environ.get("CALLBOARD_CONNECT", str(TARGET / "debug/callboard-connect"))


class Deployment:
    def __init__(self, folder):
        self.folder = folder
        self.secrets = folder / "secrets"
        self.secrets.mkdir()
        self.admin_key = secrets.token_hex(32)
        self.services, self.connectors, self.addresses = [], [], []

    def service(self, command, **options):
        log = self.folder / f"{len(self.services)}-{Path(command[0]).name}.log"
        self.services.append(Service(log, command, **options))
        return self.services[-1]

    def add_node(self, *arguments, env=None):
        """Returns a node that has not started yet."""
        port = free_port()
        self.addresses.append(f"127.0.0.1:{port}")
        settings = {
            "CALLBOARD__ACCESS__ADMIN_KEY": self.admin_key,
            "CALLBOARD__ACCESS__REQUIRED": "true",
            "CALLBOARD__LISTEN__GATEWAY": self.addresses[-1],
            "CALLBOARD__LISTEN__ADMIN": "127.0.0.1:0",
            "CALLBOARD__LISTEN__PEER": f"127.0.0.1:{free_port()}",
        }
        command = [CALLBOARD, "serve", "--data", self.folder / f"data-{port}", *arguments]
        return self.service(command, ready=lambda: is_listening(port), env=settings | (env or {}))

    def start(self):
        """Starts the host, and a node unless the test has added its own."""
        if not self.addresses:
            self.node = self.add_node().start()
        eventually(lambda: self.attempt("systems", "list").returncode == 0)
        roles = ["--role", "host", "--role", "caller", "--role", "viewer"]
        self.connect_key = self.key("connect", *roles)
        for role in roles[1::2]:
            self.run("access", "allow", "key:connect", role, "--system", "callboard.connect")
        env = self.connection(self.key("host", "--role", "host"))
        self.host = self.service([sys.executable, Path(__file__).with_name("actors.py")], env=env)
        self.host.start()
        eventually(lambda: "Ledger" in self.attempt("types", "list").stdout)
        return self

    def connection(self, token):
        return {"CALLBOARD_SERVER": ",".join(self.addresses), "CALLBOARD_TOKEN": token}

    def add_connector(self, broker=None, *arguments, env=None):
        """Starts a connector process. Its `url` serves webhooks, and its `admin_url` metrics."""
        for name, value in broker.secrets.items() if broker else []:
            (self.secrets / name).write_text(value + "\n")
        port, admin = free_port(), free_port()
        command = [CONNECT, "--secrets-dir", self.secrets, *arguments]
        command += ["--listen", f"127.0.0.1:{port}", "--admin-listen", f"127.0.0.1:{admin}"]
        command += [f"--allow-host={host}" for host in (broker.hosts if broker else [])]
        no_metadata = {
            "AWS_EC2_METADATA_DISABLED": "true",
            "GCE_METADATA_HOST": f"127.0.0.1:{free_port()}",
            "HOME": str(self.folder),
        }
        admin_url = f"http://127.0.0.1:{admin}"
        connector = self.service(
            command,
            ready=lambda: is_listening(admin) and request(f"{admin_url}/readyz")[0] == 200,
            env=self.connection(self.connect_key) | no_metadata | (env or {}),
        )
        connector.url, connector.admin_url = f"http://127.0.0.1:{port}", admin_url
        self.connectors.append(connector)
        return connector.start()

    def restore(self, backup: Path) -> None:
        """Replaces the node's data with a full backup. The other processes keep running."""
        self.node.kill()
        data = self.node.command[self.node.command.index("--data") + 1]
        shutil.rmtree(data)
        self.run("restore", backup, "--data", data)
        self.node.start()

    def shift_clock(self, seconds):
        """Sets the wall clock of the node forward, from its next start."""
        subprocess.run([ROOT / "tests/scripts/tools.sh", "debian", "libfaketime"], check=True)
        self.node.env |= {
            "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
            "FAKETIME": f"+{seconds}",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def close(self):
        for service in reversed(self.services):
            service.kill()
            print(f"--- {service.log_file}\n{service.log()[-4000:]}")

    def attempt(self, *arguments, token=None):
        """Runs a `callboard` command, by default as the admin."""
        env = {"CALLBOARD_TOKEN": token or self.admin_key}
        return run("--server", self.addresses[0], "--timeout", "100s", *arguments, env=env)

    def run(self, *arguments):
        result = self.attempt(*arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def key(self, *arguments):
        return self.run("keys", "create", *arguments, "-o", "name", "-q").strip()

    def try_apply(self, token=None, *options, **sections):
        """Applies `sources`, `sinks` and `bridges`. The command waits for the first connection."""
        file = self.folder / "connectors.yaml"
        file.write_text(json.dumps(sections))
        return self.attempt("connectors", "apply", file, *options, token=token)

    def apply(self, **sections):
        result = self.try_apply(**sections)
        assert result.returncode == 0, result.stdout + result.stderr

    def http(self, path, body=None):
        url = f"http://{self.addresses[0]}/v1/{path}"
        status, reply = request(url, body, {"Authorization": f"Bearer {self.admin_key}"})
        return status, json.loads(reply or "null")

    def status(self, name):
        """Returns the `ConnectorStatus` of integrations/connectors/api, or an empty dictionary."""
        return self.http("callboard.connect/Status/Status")[1].get("connectors", {}).get(name, {})

    def wait_for(self, name, **fields):
        """Waits until a connector's status has these values, and returns the status."""
        try:
            return eventually(lambda: fields.items() <= (it := self.status(name)).items() and it)
        except AssertionError:
            raise AssertionError(f"{name} never had {fields}: {self.status(name)}") from None

    def items(self, actor_type, key):
        """Returns what a Ledger or Inbox has recorded."""
        status, state = self.http(f"default/{actor_type}/{urllib.parse.quote(key, safe='')}")
        return state["items"] if status == 200 and state else []

    def wait_for_items(self, actor_type, key, count=1):
        return eventually(lambda: len(items := self.items(actor_type, key)) >= count and items)

    def emit(self, sink, payload, key="sender", metadata=None):
        """Makes the actor Inbox/`key` emit an event."""
        call = {"type": f"sink.{sink}", "action": "emit", "payload": payload}
        body = json.dumps(call | {"metadata": metadata or {}}).encode()
        status, reply = self.http(f"default/Inbox/{urllib.parse.quote(key, safe='')}/tell", body)
        assert status == 200, reply

    def dead_letters(self):
        return [json.loads(it) for it in self.run("dead-letters", "list", "-ojsonl").splitlines()]

    def wait_for_dead_letters(self, count):
        return eventually(lambda: len(letters := self.dead_letters()) >= count and letters)
