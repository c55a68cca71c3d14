"""Gives each test a private network and a database server. The tests need root."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from network import ROOT, Database, Network


@pytest.fixture(scope="session")
def database() -> Iterator[Database]:
    """Runs PostgreSQL until its standard input closes."""
    command = [str(ROOT / "tests/scripts/postgres.sh"), "run"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as server:
        assert server.stdout
        yield Database(server.stdout.readline().strip(), server.stdout.readline().strip())


@pytest.fixture
def network(database: Database, tmp_path: Path) -> Iterator[Network]:
    """Moves the test into a new network namespace, and ends its processes afterwards."""
    with ExitStack() as stack:
        yield Network(stack, database, tmp_path)
