"""Computes the label `callboard.build`, from which a node learns of a deploy without a version."""

import contextlib
import hashlib
import inspect
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

_DIGITS = 16


def build_label(functions: Iterable[Any]) -> dict[str, str]:
    """Hashes the content of the entry file and of the functions' files, if they are readable."""
    digests = set()
    for code in (sys.modules.get("__main__"), *functions):
        source: Any = code
        with contextlib.suppress(OSError, TypeError):
            path = Path(inspect.getfile(inspect.unwrap(source)))
            digests.add(hashlib.sha256(path.read_bytes()).digest())
    digest = hashlib.sha256(b"".join(sorted(digests))).hexdigest()[:_DIGITS]
    return {"callboard.build": digest} if digests else {}
