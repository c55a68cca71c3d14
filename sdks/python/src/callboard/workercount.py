"""Resolves the `workers` option of a host to a number of processes."""

import math
import os
import re
from collections.abc import Iterator
from pathlib import Path

from . import environment

#: The most worker processes that a host runs.
WORKERS_MAX = 256


def worker_count(option: object) -> int:
    """Returns the number of workers that the option or else the variable specifies. Raises
    ValueError if the value is invalid.
    """
    name = "workers"
    if option is None:
        name = "CALLBOARD_HOST_WORKERS"
        text = environment.variable(name) or "1"
        option = int(text) if re.fullmatch(r"\+?[0-9]{1,9}", text) else text.lower()
    if option == "auto":
        return min(usable_cores(), WORKERS_MAX)
    if type(option) is not int or not 1 <= option <= WORKERS_MAX:
        raise ValueError(
            f'{name} must be "auto" or a whole number from 1 to {WORKERS_MAX}, not {option!r}'
        )
    return option


def usable_cores(root: Path = Path("/")) -> int:
    """Returns the number of cores that the CPU affinity and the cgroup quotas allow."""
    affinity = getattr(os, "sched_getaffinity", None)
    cores = len(affinity(0)) if affinity else os.cpu_count() or 1
    for group in _cgroups(root):
        limit = _words(group / "cpu.max")  # cgroup v2
        limit = limit or _words(group / "cpu.cfs_quota_us") + _words(group / "cpu.cfs_period_us")
        if len(limit) == 2 and limit[0].isdigit():  # "max" and "-1" mean no quota
            cores = min(cores, math.ceil(int(limit[0]) / int(limit[1])))
    return cores


def _cgroups(root: Path) -> Iterator[Path]:
    """Yields this process's CPU cgroup and its ancestors, whose quotas apply too."""
    for line in _words(root / "proc/self/cgroup"):
        controllers, _, name = line.partition(":")[2].partition(":")
        if not controllers or "cpu" in controllers.split(","):
            group = Path(name.lstrip("/"))
            for one in (group, *group.parents):
                yield root / "sys/fs/cgroup" / controllers / one


def _words(file: Path) -> list[str]:
    try:
        return file.read_text().split()
    except OSError:
        return []
