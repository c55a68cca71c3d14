"""Runs nodes that can restart on their addresses, with hosts of Script."""

import json
import time
import uuid

from deployment import Deployment
from language_hosts import host_command
from processes import eventually
from script_app import FINISHED


class ScriptCluster(Deployment):
    def __init__(self, folder):
        super().__init__(folder)
        self._statuses = {}
        (folder / "events").touch()

    def script_host(self, language, version="v1", server=None):
        name = uuid.uuid4().hex
        env = {
            "CALLBOARD_SERVER": server or ",".join(self.client.addresses),
            "CALLBOARD_TOKEN": self.client.token,
            "CALLBOARD_HOST_NAME": name,
            "CALLBOARD_HOST_VERSION": version,
            "SCRIPT_DIRECTORY": str(self.folder),
        }
        host = self.spawn(*host_command(language), env=env)

        def has_registered():
            return any(it["name"] == name and it["types"] for it in self.sessions())

        eventually(lambda: host.poll() is not None or has_registered())
        return host

    def stop_node(self, node):
        node.process.terminate()
        assert node.process.wait(timeout=120) == 0

    def events(self, kind=None):
        lines = (self.folder / "events").read_text().split("\n")[:-1]
        return [it for it in map(json.loads, lines) if kind in (None, it["event"])]

    def statuses(self):
        rows = self.client.rows("SELECT _key, status FROM Script WHERE status >= ''")
        # The query misses a run whose status changes between two pages.
        self._statuses |= {row["key"]: row["status"] for row in rows}
        return dict(self._statuses)

    def wait_for_all(self, ends=FINISHED, but=0):
        """Fails if no run finishes for three minutes."""
        fewest = None
        while len(left := [key for key, it in self.statuses().items() if it not in ends]) > but:
            if fewest is None or len(left) < fewest:
                fewest = len(left)
                deadline = time.monotonic() + 180
            assert time.monotonic() < deadline, (left, self.client.send(f"/Script/{left[0]}", None))
            time.sleep(1)
