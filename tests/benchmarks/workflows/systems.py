"""The workflow engines. Each starts with an empty store, and runs workflows on HTTP requests."""

import contextlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, ClassVar, Self

from load import LOOPBACK
from processes import ROOT, TARGET, Node, descendants, request
from services import Service, free_port, is_listening

RESTATE_VERSION = "1.8.1"
RESTATE_SDK_VERSION = "1.17.2"
DBOS_VERSION = "5.3.0"
TEMPORAL_CLI_VERSION = "1.7.0"
TEMPORAL_SDK_VERSION = "1.28.0"
HOSTS = Path(__file__).with_name("hosts")
SCRIPTS = ROOT / "tests/scripts"
TOOLS = TARGET.resolve() / "tools"


def output(*command: object) -> str:
    return subprocess.check_output(list(map(str, command)), text=True).strip()


def npm_install(folder: Path, *packages: str) -> None:
    # npm writes this file last.
    if not (folder / "package-lock.json").exists():
        folder.mkdir(parents=True, exist_ok=True)
        output("npm", "install", "--prefix", folder, "--ignore-scripts", "--no-audit", *packages)


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process and its descendants, including those that have exited."""
    ticks = 0
    for process in [pid, *descendants(pid)]:
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{process}/stat").read_text().rsplit(")", 1)[1].split()
            ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


class System(contextlib.ExitStack):
    label: ClassVar[str]
    # The folder whose node_modules the host uses.
    packages: ClassVar[Path]
    # The request that starts a run of five steps, and waits for its result.
    path: ClassVar[str] = "/{id}"
    port: int

    def __init__(self) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.pids: dict[str, int] = {}

    @classmethod
    def install(cls) -> None:
        raise NotImplementedError

    def start(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            shutil.copytree(HOSTS, self.folder / "hosts")
            (self.folder / "node_modules").symlink_to(self.packages / "node_modules")
            self.start()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def service(self, name: str, command: list[Any], **options: Any) -> None:
        service = Service(self.folder / f"{name}.log", command, **options)

        @self.push
        def stop(failure: object, *_: object) -> None:
            service.kill()
            if failure:
                print(f"--- {name}\n{service.log()[-2000:]}", file=sys.stderr)

        self.pids[name] = service.start().process.pid

    def start_host(self, script: str, **env: str) -> int:
        """Returns the host's port."""
        port = free_port()
        command = ["node", "--expose-gc", self.folder / "hosts" / script]
        env |= {"NODE_ENV": "production", "PORT": str(port)}
        self.service("host", command, ready=lambda: is_listening(port), env=env)
        return port

    def start_postgres(self) -> str:
        """Returns the database's URL."""
        url, folder = output(SCRIPTS / "postgres.sh", "start").splitlines()
        self.callback(output, SCRIPTS / "postgres.sh", "stop", folder)
        self.pids["PostgreSQL"] = int(Path(folder, "data/postmaster.pid").read_text().split()[0])
        return f"{url}?sslmode=disable"


class Callboard(System):
    label = "Callboard, SQLite"
    packages = TOOLS / "workflow-bench"
    path = "/v1/default/Five/{id}/run"

    @classmethod
    def install(cls) -> None:
        sdk = ROOT / "sdks/typescript"
        output("node", sdk / "scripts/bootstrap.mjs")
        link = cls.packages / "node_modules/@callboard/sdk"
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(sdk)

    def start_store(self) -> dict[str, str]:
        """Returns the node's settings for the store."""
        return {}

    def start(self) -> None:
        self.node = Node(self.folder / "data", env=self.start_store())

        @self.push
        def stop(failure: object, *_: object) -> None:
            self.node.kill()
            if failure:
                print(f"--- node\n{self.node.log()[-2000:]}", file=sys.stderr)

        self.pids["node"] = self.node.process.pid
        self.port = int(self.node.address.rsplit(":", 1)[1])
        self.host_port = self.start_host("callboard.mjs", CALLBOARD_SERVER=self.node.address)

    def active_actors(self) -> float:
        metrics = request(f"http://{self.node.started['adminAddress']}/metrics")[1].decode()
        values = re.findall(r"^callboard_actors_active\b.* (\S+)$", metrics, re.MULTILINE)
        assert values, "the node has no metric callboard_actors_active"
        return sum(map(float, values))


class CallboardOnPostgres(Callboard):
    label = "Callboard, PostgreSQL"

    @classmethod
    def install(cls) -> None:
        super().install()
        output(SCRIPTS / "postgres.sh", "programs")

    def start_store(self) -> dict[str, str]:
        return {"CALLBOARD__STORE__URL": self.start_postgres()}


class Restate(System):
    label = f"Restate {RESTATE_VERSION}"
    packages = TOOLS / f"restate-{RESTATE_VERSION}"
    path = "/Five/{id}/run"
    # The platform's own package has the server without the installation analytics of its wrapper.
    architecture = "arm64" if platform.machine() == "aarch64" else "x64"
    server = f"@restatedev/restate-server-linux-{architecture}"
    settings = ""

    @classmethod
    def install(cls) -> None:
        sdk = f"@restatedev/restate-sdk@{RESTATE_SDK_VERSION}"
        npm_install(cls.packages, f"{cls.server}@{RESTATE_VERSION}", sdk)

    def start(self) -> None:
        self.port = free_port()
        admin = free_port()
        host = self.start_host("restate.mjs", RESTATE_LOGGING="WARN")
        listen = f'listen-mode = "tcp"\nbind-ip = "{LOOPBACK}"\nadvertised-host = "{LOOPBACK}"'
        config = self.folder / "restate.toml"
        config.write_text(f"""
            disable-telemetry = true
            log-filter = "warn"
            {self.settings}
            {listen}
            bind-port = {free_port()}
            [admin]
            {listen}
            bind-port = {admin}
            [ingress]
            {listen}
            bind-port = {self.port}
        """)
        program = self.packages / "node_modules" / self.server / "bin/restate-server"
        command = [program, "--config-file", config, "--base-dir", self.folder / "data"]
        self.service(
            "server", command, ready=lambda: is_listening(admin) and is_listening(self.port)
        )
        status, reply = request(
            f"http://{LOOPBACK}:{admin}/deployments",
            json.dumps({"uri": f"http://{LOOPBACK}:{host}"}).encode(),
            {"Content-Type": "application/json"},
        )
        assert status < 300, reply


class TunedRestate(Restate):
    """On few cores, the default of 24 partitions costs more CPU time per run."""

    partitions = len(os.sched_getaffinity(0))
    label = f"{Restate.label}, {partitions} partitions"
    settings = f"default-num-partitions = {partitions}"


class Dbos(System):
    label = f"DBOS {DBOS_VERSION}, PostgreSQL"
    packages = TOOLS / f"dbos-{DBOS_VERSION}"

    @classmethod
    def install(cls) -> None:
        npm_install(cls.packages, f"@dbos-inc/dbos-sdk@{DBOS_VERSION}")
        output(SCRIPTS / "postgres.sh", "programs")

    def start(self) -> None:
        self.port = self.start_host("dbos.mjs", DATABASE_URL=self.start_postgres())


class Temporal(System):
    label = "Temporal, development server"
    packages = TOOLS / f"temporal-sdk-{TEMPORAL_SDK_VERSION}"
    server = TOOLS / f"temporal-cli-{TEMPORAL_CLI_VERSION}"

    @classmethod
    def install(cls) -> None:
        parts = ("client", "worker", "workflow")
        npm_install(cls.packages, *(f"@temporalio/{it}@{TEMPORAL_SDK_VERSION}" for it in parts))
        if not (cls.server / "bin/temporal").exists():
            package = f"temporalio-cli={TEMPORAL_CLI_VERSION}"
            output("micromamba", "create", "-yq", "-p", cls.server, "-c", "conda-forge", package)

    def start(self) -> None:
        port = free_port()
        program = self.server / "bin/temporal"
        command = [program, "server", "start-dev", "--headless", "--ip", LOOPBACK, "--port", port]
        command += ["--db-filename", self.folder / "temporal.db", "--log-level", "error"]
        command += ["--sqlite-pragma=journal_mode=WAL", "--sqlite-pragma=synchronous=FULL"]
        settings = [
            "system.enableActivityEagerExecution=true",
            "system.enableEagerWorkflowStart=true",
            "frontend.rps=100000",
            "frontend.namespaceRPS=100000",
            "history.rps=100000",
            "matching.rps=100000",
        ]
        command += [f"--dynamic-config-value={setting}" for setting in settings]
        self.service("server", command, ready=lambda: is_listening(port))
        self.port = self.start_host("temporal.mjs", TEMPORAL_ADDRESS=f"{LOOPBACK}:{port}")


SYSTEMS: dict[str, type[System]] = {
    "callboard": Callboard,
    "callboard-postgres": CallboardOnPostgres,
    "restate": Restate,
    "restate-tuned": TunedRestate,
    "dbos": Dbos,
    "temporal": Temporal,
}
