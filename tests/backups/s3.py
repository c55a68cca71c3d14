"""Runs a real S3 server, SeaweedFS."""

import contextlib
import json
import random
import socket
import subprocess
from pathlib import Path

from processes import ROOT, eventually, kill_tree

ACCESS_KEY = "callboard-tests"
SECRET_KEY = "not-a-real-secret"
CREDENTIALS = {
    "AWS_ACCESS_KEY_ID": ACCESS_KEY,
    "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
    "AWS_EC2_METADATA_DISABLED": "true",
}
BUCKET = "backups"
SERVICES = ["master", "volume", "filer", "s3"]


class S3Server:
    """A server with one bucket. `prefix` is a command that enters a network namespace."""

    def __init__(self, folder, host="127.0.0.1", prefix=()):
        self.folder = Path(folder)
        self.host = host
        self.prefix = list(prefix)
        self.process = None
        self.reserved = []
        self.ports = {
            f"{service}.{kind}": self.free_port()
            for service in SERVICES
            for kind in ("port", "port.grpc")
        }
        self.address = f"{host}:{self.ports['s3.port']}"

    def free_port(self):
        while True:
            address = ("127.0.0.1", random.randrange(20_000, 32_000))
            self.reserved.append(socket.socket(type=socket.SOCK_DGRAM))
            with contextlib.suppress(OSError), socket.create_server(address):
                self.reserved[-1].bind(address)
                return address[1]

    def url(self, prefix, address=None):
        return f"s3://{BUCKET}/{prefix}?endpoint=http://{address or self.address}"

    def request(self, method, path="", body=None):
        """Sends a signed request for a path in the bucket. Returns None if it fails."""
        command = [
            *("curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "30", "-X", method),
            *("--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{ACCESS_KEY}:{SECRET_KEY}"),
            *("-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"),
            *(() if body is None else ("-H", "content-type: text/plain", "--data-binary", "@-")),
            f"http://{self.address}/{BUCKET}{path}",
        ]
        result = subprocess.run([*self.prefix, *command], input=body, capture_output=True)
        return result.stdout if result.returncode == 0 else None

    def start(self):
        tools = subprocess.check_output([ROOT / "tests/scripts/tools.sh", "seaweedfs"], text=True)
        self.folder.mkdir(parents=True, exist_ok=True)
        identity = {
            "name": "tests",
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
            "actions": ["Admin", "Read", "List", "Write"],
        }
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        command = [
            *(f"{tools.strip()}/weed", "-logtostderr", "server", f"-dir={self.folder}"),
            *("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"),
            *("-master.peers=none", "-volume.max=100", "-volume.minFreeSpace=100MiB"),
            *("-s3", f"-s3.ip.bind={self.host}", "-s3.config=s3.json", "-s3.port.iceberg=0"),
            *(f"-{name}={port}" for name, port in self.ports.items()),
        ]
        with (self.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                [*self.prefix, *command], cwd=self.folder, stdout=log, stderr=log
            )

        def accepts_writes():
            assert self.process.poll() is None, (self.folder / "log").read_text()[-4000:]
            self.request("PUT")
            return self.request("PUT", "/ready", b"ready") is not None

        eventually(accepts_writes)

    def kill(self):
        if self.process:
            kill_tree(self.process)

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.kill)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, *_):
        self.kill()
