"""Detects which suites this machine can run, and measures its speed."""

import os
import shutil
import subprocess
import timeit

from .manifest import Job


def unmet_need(suite: Job) -> str | None:
    """Returns the reason why the suite cannot run here, or None if it can."""
    is_root = os.geteuid() == 0
    if "root" in suite.needs and not is_root:
        return "it needs root"
    if "micromamba" in suite.needs and not shutil.which("micromamba"):
        return "it needs micromamba, which is not on the PATH"
    if "namespaces" in suite.needs:
        user = [] if is_root else ["--user", "--map-root-user"]
        if not _succeeds("unshare", *user, "--net", "--mount", "true"):
            return "it needs network and mount namespaces, which this user may not create"
    missing = [package for package in installable_packages(suite) if not _is_installed(package)]
    if missing and not is_root and not _succeeds("sudo", "-n", "true"):
        return f"it needs the Debian packages {' '.join(missing)}; installing them takes root"
    return None


def installable_packages(suite: Job) -> tuple[str, ...]:
    """Returns the Debian packages that the suite needs, or none on a system without dpkg.

    On such a system, the suite's scripts look for the programs that they need.
    """
    return suite.packages if shutil.which("dpkg-query") else ()


def processors() -> int:
    return len(os.sched_getaffinity(0))


def calibration_seconds() -> float:
    """Measures this machine's speed, which can differ between machines by a factor of four.

    Returns the seconds needed to add up 30 million squares, extrapolated from a shorter loop.
    """
    times = timeit.repeat("sum(n * n for n in range(300_000))", number=1, repeat=5)
    return 100 * min(times)


def _is_installed(package: str) -> bool:
    query = ["dpkg-query", "-W", "-f", "${db:Status-Status}", package]
    return subprocess.run(query, capture_output=True, check=False).stdout == b"installed"


def _succeeds(*command: str) -> bool:
    if not shutil.which(command[0]):
        return False
    return subprocess.run(command, capture_output=True, check=False).returncode == 0
