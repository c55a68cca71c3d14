"""Builds the SDKs of a checkout as packages and installs them, without changing the checkout."""

import functools
import hashlib
import shutil
import sys
import tempfile
from pathlib import Path

from tools import TOOLS, npm_install, output

NOT_SOURCES = shutil.ignore_patterns(
    ".*", "__pycache__", "*.egg-info", "build", "dist", "node_modules", "tests"
)


def install_typescript(source: Path, folder: Path) -> None:
    output("node", source / "scripts/bootstrap.mjs", "package")
    output("npm", "pack", source, "--silent", "--ignore-scripts", "--pack-destination", source)
    npm_install(folder, *map(str, source.glob("*.tgz")))


def install_python(source: Path, folder: Path) -> None:
    output(sys.executable, "-m", "venv", folder)
    output(folder / "bin/pip", "install", "--quiet", "--disable-pip-version-check", source)


INSTALLERS = {"typescript": install_typescript, "python": install_python}


def digest(source: Path) -> str:
    result = hashlib.sha256()
    for path in sorted(source.rglob("*")):
        if path.is_file():
            result.update(bytes(path.relative_to(source)) + b"\0" + path.read_bytes())
    return result.hexdigest()[:12]


@functools.cache
def installed(checkout: Path, language: str) -> Path:
    """Returns an npm project or a virtual environment with the SDK. Equal sources share one."""
    with tempfile.TemporaryDirectory() as scratch:
        source = Path(scratch, language)
        shutil.copytree(checkout / "sdks" / language, source, ignore=NOT_SOURCES)
        folder = TOOLS / f"bench-sdks/{language}-{digest(source)}"
        if not (folder / "complete").exists():
            print(f"installing {checkout}/sdks/{language}", file=sys.stderr)
            shutil.rmtree(folder, ignore_errors=True)
            INSTALLERS[language](source, folder)
            (folder / "complete").touch()
    return folder
