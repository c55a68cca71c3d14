"""Builds and starts the hosts in tests/languages."""

import contextlib
import os
import subprocess

from processes import CALLBOARD, ROOT, eventually, kill_tree, run

FOLDER = ROOT / "tests/languages"
SDK_LANGUAGES = ["typescript", "python", "java", "go", "rust", "elixir", "dotnet"]
PROXIES = {
    "elixir": ["0"],
    "dotnet": ["0"],
    "http": ["0"],
    "typescript-http": ["0"],
    "spawn": ["0", "--spawn", "--listen", "0"],
}


def script(language):
    return FOLDER / language.removesuffix("-http") / "run.sh"


def build(languages):
    for language in languages:
        subprocess.run([script(language), "build"], check=True)


def host_command(language):
    proxy = [CALLBOARD, "proxy", *PROXIES[language], "--"] if language in PROXIES else []
    return [*proxy, script(language)]


@contextlib.contextmanager
def hosts(node, languages):
    """Starts the hosts, and kills them and their proxies with SIGKILL at the end."""
    env = os.environ | {"CALLBOARD_SERVER": node.address, "PROXY_ACTOR_SYSTEM_NAME": "default"}
    with contextlib.ExitStack() as stack:
        for language in languages:
            command = host_command(language)
            stack.callback(kill_tree, subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL))
        yield


def wait_for_types(node, types):
    listing = ["--server", node.address, "types", "list"]
    eventually(lambda: set(types) <= set(run(*listing).stdout.split()))
