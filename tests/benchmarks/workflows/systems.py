"""The workflow engines. Each starts with an empty store, and runs workflows on HTTP requests."""

import os
import sys
from pathlib import Path
from typing import ClassVar

import restate_server
from processes import CALLBOARD, ROOT, Node
from services import free_port, is_listening
from testbed import LOOPBACK, Testbed, metric
from tools import TOOLS, npm_install, output

DBOS_VERSION = "5.3.0"
TEMPORAL_CLI_VERSION = "1.7.0"
TEMPORAL_SDK_VERSION = "1.28.0"
HOSTS = Path(__file__).with_name("hosts")
SCRIPTS = ROOT / "tests/scripts"


class System(Testbed):
    label: ClassVar[str]
    # The folder whose node_modules the host uses.
    packages: ClassVar[Path]
    # The request that starts a run of five steps, and waits for its result.
    path: ClassVar[str] = "/{id}"
    port: int

    @classmethod
    def install(cls) -> None:
        raise NotImplementedError

    def start_host(self, script: str, **env: str) -> int:
        """Returns the host's port."""
        return self.start_script(HOSTS / script, self.packages, **env)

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
    checkout = ROOT
    program = Path(CALLBOARD)

    @classmethod
    def install(cls) -> None:
        sdk = cls.checkout / "sdks/typescript"
        output("node", sdk / "scripts/bootstrap.mjs")
        link = cls.packages / "node_modules/@callboard/sdk"
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(sdk)

    def start_store(self) -> dict[str, str]:
        """Returns the node's settings for the store."""
        return {}

    def start(self) -> None:
        self.node = Node(self.folder / "data", env=self.start_store(), program=self.program)

        @self.push
        def stop(failure: object, *_: object) -> None:
            self.node.kill()
            if failure:
                print(f"--- node\n{self.node.log()[-2000:]}", file=sys.stderr)

        self.pids["node"] = self.node.process.pid
        self.port = int(self.node.address.rsplit(":", 1)[1])
        self.host_port = self.start_host("callboard.mjs", CALLBOARD_SERVER=self.node.address)

    def active_actors(self) -> float:
        return metric(self.node.started["adminAddress"], "callboard_actors_active")


class Baseline(Callboard):
    """The release build and the SDK of another checkout."""

    label = "Callboard's baseline"
    packages = TOOLS / "workflow-bench-baseline"
    checkout = Path(os.environ.get("BASELINE", ROOT)).resolve()
    program = checkout / "target/release/callboard"


class CallboardOnPostgres(Callboard):
    label = "Callboard, PostgreSQL"

    @classmethod
    def install(cls) -> None:
        super().install()
        output(SCRIPTS / "postgres.sh", "programs")

    def start_store(self) -> dict[str, str]:
        return {"CALLBOARD__STORE__URL": self.start_postgres()}


class Restate(System):
    label = restate_server.LABEL
    path = "/Five/{id}/run"
    settings = ""

    @classmethod
    def install(cls) -> None:
        restate_server.install()

    def start(self) -> None:
        self.port = restate_server.start(self, HOSTS / "restate.mjs", self.settings).ingress


class TunedRestate(Restate):
    label = f"{Restate.label}, {restate_server.TUNED_PARTITIONS} partitions"
    settings = f"default-num-partitions = {restate_server.TUNED_PARTITIONS}"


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
if "BASELINE" in os.environ:
    SYSTEMS["callboard-baseline"] = Baseline
