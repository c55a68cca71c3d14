"""A deployment with the ledger's host, and the operations of the backup tests."""

import json
import re
import shutil
import subprocess
import uuid
from pathlib import Path

from deployment import Client, Deployment, Node
from processes import CALLBOARD, TIMEOUT, eventually, kill_tree, request, run

HOST = Path(__file__).with_name("ledger_host.py")


class App(Deployment):
    def begin(self, url=None, count=1, **settings):
        client = self.start(count, **settings | ({"BACKUP__URL": str(url)} if url else {}))
        self.run_host(HOST)
        client.send("/Reader/one/read", 0)
        client.run("indexes", "list", "--wait")
        return client

    @property
    def node(self):
        return self.nodes[0]

    def spawn_node(self, node, **options):
        flags = ["--listen", node.address, "--admin", node.admin, "--peer-listen", node.peer]
        command = [CALLBOARD, "serve", "--data", node.data, *flags]
        node.process = self.spawn(*command, env=self.environment(), **options)
        return node.process

    def refusal(self, node):
        """Returns the error of a node that must not start."""
        process = self.spawn_node(node, stderr=subprocess.PIPE)
        output = process.communicate(timeout=TIMEOUT)[1]
        assert process.returncode != 0
        return output

    def new_node(self):
        return Node(self.folder / uuid.uuid4().hex)

    def stop_node(self):
        self.node.process.terminate()
        assert self.node.process.wait(TIMEOUT) == 0

    def lose_disk(self):
        kill_tree(self.node.process)
        shutil.rmtree(self.node.data)

    def health(self, node=None):
        return Client([(node or self.node).address]).run("cluster", "status")["health"]

    def problem(self, reason):
        return next((it["text"] for it in self.health()["problems"] if it["reason"] == reason), "")

    def metric(self, name):
        text = request(f"http://{self.node.admin}/metrics")[1].decode()
        found = re.search(rf"^callboard_{re.escape(name)} (\S+)", text, re.MULTILINE)
        return float(found[1]) if found else 0

    def uploaded(self):
        """Waits until the backup has every change, and returns its latest time."""
        return eventually(lambda: (it := self.health()["backup"])["ageMs"] == 0 and it["latest"])

    def note(self, key="a", **fields):
        """Writes a note, and returns a time at which the backup has it."""
        self.client.call(f"Note/{key}/set", **fields)
        return self.uploaded()

    def command_line(self, *arguments):
        return [CALLBOARD, "--server", self.node.address, *arguments]

    def attempt(self, *arguments):
        """Runs a command with the node's settings."""
        server = ["--server", self.node.address] if self.nodes else []
        return run(*server, *arguments, env=self.environment())

    def command(self, *arguments):
        result = self.attempt("-o", "json", *arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        return json.loads(result.stdout)

    def error(self, *arguments):
        result = self.attempt(*arguments)
        assert result.returncode != 0, result.stdout
        return result.stderr

    def past(self, time, *options):
        """Returns the state of the note `a` in the backup."""
        selection = ["--type", "Note", "--key", "a", "--dry-run"]
        return self.command("backup", "restore-actors", "--at", time, *selection, *options)["state"]


def segments(directory):
    return sorted(path for path in directory.glob("log/*/*") if path.name.isdigit())
