"""Installs and starts Restate."""

import os
import platform
import sys
from pathlib import Path
from typing import NamedTuple

from services import free_port, is_listening
from testbed import LOOPBACK, Testbed, post, responds
from tools import TOOLS, npm_install

VERSION = "1.8.1"
SDK_VERSION = "1.17.2"
LABEL = f"Restate {VERSION}"
PACKAGES = TOOLS / f"restate-{VERSION}"
ARCHITECTURE = "arm64" if platform.machine() == "aarch64" else "x64"
# The platform's own package has the server without the installation analytics of its wrapper.
SERVER = f"@restatedev/restate-server-linux-{ARCHITECTURE}"
# On few cores, the default of 24 partitions costs more CPU time per invocation.
TUNED_PARTITIONS = len(os.sched_getaffinity(0))


class Ports(NamedTuple):
    ingress: int
    admin: int


def install() -> None:
    npm_install(PACKAGES, f"{SERVER}@{VERSION}", f"@restatedev/restate-sdk@{SDK_VERSION}")


def restart_offline() -> None:
    """Runs this script again in a network namespace that has only loopback.

    Restate's server contacts GitHub even when its telemetry is off.
    """
    # PostgreSQL refuses to run as a user that is mapped to root.
    user = ["--map-current-user", "--keep-caps"] if os.getuid() else []
    loopback = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    script = [sys.executable, *sys.argv, "--isolated"]
    os.execvp("unshare", ["unshare", "--net", *user, *loopback, *script])


def start(
    testbed: Testbed, script: Path, settings: str = "", ingress_settings: str = "", **env: str
) -> Ports:
    """Starts the server and the host in `script`, and registers the host. Settings are TOML."""
    ports = Ports(free_port(), free_port())
    host = testbed.start_script(script, PACKAGES, RESTATE_LOGGING="WARN", **env)
    listen = f'listen-mode = "tcp"\nbind-ip = "{LOOPBACK}"\nadvertised-host = "{LOOPBACK}"'
    config = testbed.folder / "restate.toml"
    config.write_text(f"""
        disable-telemetry = true
        log-filter = "warn"
        {settings}
        {listen}
        bind-port = {free_port()}
        [admin]
        {listen}
        bind-port = {ports.admin}
        [ingress]
        {listen}
        bind-port = {ports.ingress}
        {ingress_settings}
    """)
    program = PACKAGES / "node_modules" / SERVER / "bin/restate-server"
    testbed.service(
        "server",
        [program, "--config-file", config, "--base-dir", testbed.folder / "data"],
        ready=lambda: responds(ports.admin, "/health") and is_listening(ports.ingress),
    )
    post(ports.admin, "/deployments", {"uri": f"http://{LOOPBACK}:{host}"})
    return ports
