"""Prints the licences of the third-party code in Callboard's programs.

The licences are read from the crate sources, which cargo has on disk after any build.
"""

import os
import re
import subprocess
import sys
import tomllib
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PROGRAMS = {"callboard-cli", "callboard-connect", "callboard-operator"}
LICENCE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
PREAMBLE = """Third-party notices

Callboard's programs include Rust's standard library (MIT OR Apache-2.0,
Copyright The Rust Project Contributors), and the libraries that are listed here. The Rust crates
are unchanged: the source of each is published under its name and version, and in its
repository."""


def tree() -> str:
    """Returns the tree of linked dependencies, without build-time dependencies."""
    # Query the whole workspace, because members that are built together share features.
    command = [os.environ.get("CARGO", "cargo"), "tree", "--locked", "--workspace"]
    command += ["--edges=normal,no-proc-macro", "--prefix=depth", "--color=never"]
    try:
        return subprocess.check_output([*command, "--offline"], cwd=ROOT, text=True)
    except subprocess.CalledProcessError:
        # The sources are not cached if the binary was built on another machine.
        return subprocess.check_output(command, cwd=ROOT, text=True)


def crates() -> list[str]:
    """Returns the third-party crates that the binaries depend on, each as NAME-VERSION."""
    below: dict[str, set[str]] = defaultdict(set)
    workspace: set[str] = set()
    path: list[str] = []
    for depth, name, version, rest in re.findall(r"^(\d+)(\S+) v(\S+)(.*)", tree(), re.MULTILINE):
        crate = name if name in PROGRAMS else f"{name}-{version}"
        path[int(depth) :] = [crate]
        if len(path) > 1:
            below[path[-2]].add(crate)
        if "(/" in rest:
            workspace.add(crate)
    reachable: set[str] = set()
    new = set(PROGRAMS)
    while new:
        reachable |= new
        new = {child for crate in new for child in below[crate]} - reachable
    return sorted(reachable - workspace)


def source_of(crate: str) -> Path:
    home = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo")
    for registry in sorted(home.glob("registry/src/*")):
        if (registry / crate).is_dir():
            return registry / crate
    sys.exit(f"notices: the source of {crate} is not in {home}")


def licences_in(source: Path) -> list[str]:
    """Search subdirectories too: some crates bundle third-party C code or data tables."""
    paths = [
        Path(folder, name)
        for folder, _, names in os.walk(source)
        for name in names
        if LICENCE_FILE.match(name) and not name.endswith(".rs")
    ]
    return [path.read_text("utf-8", "replace").strip("\n") for path in sorted(paths)]


def main() -> None:
    entries = []
    # Print each licence text once, ignoring differences in line breaks.
    texts: dict[str, tuple[str, set[str]]] = {}
    for crate in crates():
        source = source_of(crate)
        package = tomllib.loads((source / "Cargo.toml").read_text("utf-8"))["package"]
        licences = licences_in(source)
        # Without a licence file, the list of authors is the only record of the copyright holders.
        authors = [] if licences else package.get("authors", [])
        facts = [package.get("license"), package.get("repository"), *authors]
        entries.append(f"{crate}: {', '.join(filter(None, facts))}")
        for text in licences:
            texts.setdefault("".join(text.split()), (text, set()))[1].add(crate)
    parts = [
        PREAMBLE,
        "The web console\n\n" + (ROOT / "server/console/NOTICE").read_text("utf-8").strip(),
        "Rust crates\n\n" + "\n".join(entries),
        *(f"In {', '.join(sorted(users))}:\n\n{text}" for text, users in texts.values()),
    ]
    sys.stdout.buffer.write((f"\n\n{'=' * 80}\n".join(parts) + "\n").encode())


if __name__ == "__main__":
    main()
