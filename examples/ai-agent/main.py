"""Runs everything on loopback: the website, a node that requires tokens, and the host."""

import contextlib
import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO

from website import AUDIENCE, Website

HERE = Path(__file__).parent
POLL_SECONDS = 0.2


class Stack:
    """The processes. A node or a host that was killed can be started again."""

    def __init__(self, site: Website, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.site = site
        self.admin_key = secrets.token_hex(32)
        self.address = "127.0.0.1:0"
        self._folder = folder
        self._cleanup = cleanup
        (folder / "admin.key").touch(0o600)
        (folder / "admin.key").write_text(self.admin_key)
        self.start_node()
        site.documents["/config.json"] = {"node": f"http://{self.address}"}
        self.as_admin("sh", str(HERE / "rules.sh"))
        self._host_key = self.as_admin(
            "callboard", "-qo", "name", "keys", "create", "host", "--role=host"
        )

    def start_node(self) -> None:
        settings = {
            "access.jwt_issuer": self.site.url,
            "access.jwt_audience": AUDIENCE,
            "access.jwt_groups": "groups",
            "listen.cors_origins": self.site.url,
            "log.filter": "warn",
            "mcp.enabled": "true",
        }
        command = ["callboard", "-q", "-o", "jsonl", "serve", f"--listen={self.address}"]
        command += ["--admin=127.0.0.1:0", "--peer-listen=127.0.0.1:0"]
        command += [f"--data={self._folder}/data", f"--admin-key-file={self._folder}/admin.key"]
        command += [f"--set={name}={value}" for name, value in settings.items()]
        self.node = self._keep(subprocess.Popen(command, stdout=subprocess.PIPE))
        assert self.node.stdout
        line = self.node.stdout.readline()
        if not line:
            raise RuntimeError("the node exited before it listened; see its log above")
        self.address = json.loads(line)["address"]

    def start_host(self, variables: Mapping[str, str], log: IO[bytes] | None = None) -> None:
        environment = self._environment(self._host_key) | dict(variables)
        command = [sys.executable, str(HERE / "host.py")]
        self.host = self._keep(subprocess.Popen(command, env=environment, stderr=log))
        while "Conversation" not in self.as_admin("callboard", "-qo", "name", "types", "list"):
            if self.host.poll() is not None:
                raise RuntimeError("the host exited before it registered its types; see its log")
            time.sleep(POLL_SECONDS)

    def as_admin(self, *command: str) -> str:
        environment = self._environment(self.admin_key)
        return subprocess.check_output(command, env=environment, text=True).strip()

    def _environment(self, token: str) -> dict[str, str]:
        # The developer's connection profile must not send the commands to another node.
        inherited = {name: one for name, one in os.environ.items() if name != "CALLBOARD_CONTEXT"}
        return inherited | {"CALLBOARD_SERVER": f"http://{self.address}", "CALLBOARD_TOKEN": token}

    def _keep(self, process: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)  # The data is temporary, so nothing has to drain.
        return process


@contextlib.contextmanager
def running_stack(port: int) -> Iterator[Stack]:
    """Starts everything but the host."""
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="ai-agent-")))
        site = cleanup.enter_context(Website(port))
        threading.Thread(target=site.serve_forever, daemon=True).start()
        cleanup.callback(site.shutdown)
        yield Stack(site, folder, cleanup)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    port = int(os.environ.get("PORT", "8080"))
    with contextlib.suppress(KeyboardInterrupt), running_stack(port) as stack:
        stack.start_host({})
        print(f"Chat: {stack.site.url}/")
        print(f"Console: http://{stack.address}/console/ (admin key: {stack.admin_key})")
        while True:
            print(f"Host: process {stack.host.pid}", flush=True)
            if stack.host.wait() != -signal.SIGKILL:
                sys.exit(stack.host.returncode)
            stack.start_host({})


if __name__ == "__main__":
    main()
