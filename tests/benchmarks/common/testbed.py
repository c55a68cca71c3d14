"""The processes and the temporary directory of one measured system."""

import contextlib
import json
import re
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any, Self

from processes import request
from services import Service, free_port, is_listening

LOOPBACK = "127.0.0.1"


def post(port: int, path: str, body: object = None) -> Any:
    """Sends JSON, and returns the JSON of a successful response."""
    headers = {"Content-Type": "application/json", "Accept": "application/json"}
    status, reply = request(f"http://{LOOPBACK}:{port}{path}", json.dumps(body).encode(), headers)
    assert status < 300, reply
    return json.loads(reply or "null")


def responds(port: int, path: str) -> bool:
    return is_listening(port) and request(f"http://{LOOPBACK}:{port}{path}")[0] == 200


def metric(admin_address: str, name: str) -> float:
    """Returns the sum of all series of a node's metric."""
    metrics = request(f"http://{admin_address}/metrics")[1].decode()
    values = re.findall(rf"^{name}\b.* (\S+)$", metrics, re.MULTILINE)
    assert values, f"the node has no metric {name}"
    return sum(map(float, values))


class Testbed(contextlib.ExitStack):
    """Entering starts the system. Leaving kills it, and prints its logs after a failure."""

    def __init__(self, parent: Path | None = None) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(dir=parent)))
        self.pids: dict[str, int] = {}

    def start(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def service(self, name: str, command: list[Any], **options: Any) -> Service:
        service = Service(self.folder / f"{name}.log", command, **options)

        @self.push
        def stop(failure: object, *_: object) -> None:
            service.kill()
            if failure:
                print(f"--- {name}\n{service.log()[-2000:]}", file=sys.stderr)

        self.pids[name] = service.start().process.pid
        return service

    def start_script(self, script: Path, packages: Path, **env: str) -> int:
        """Starts a Node.js host with the node_modules in `packages`. Returns the host's port."""
        hosts = self.folder / "hosts"
        shutil.copytree(Path(__file__).with_name("hosts"), hosts)
        shutil.copytree(script.parent, hosts, dirs_exist_ok=True)
        (self.folder / "node_modules").symlink_to(packages / "node_modules")
        port = free_port()
        command = ["node", "--expose-gc", hosts / script.name]
        env |= {"NODE_ENV": "production", "PORT": str(port)}
        self.service("host", command, ready=lambda: is_listening(port), env=env)
        return port
