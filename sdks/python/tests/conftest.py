"""Runs async tests, each with a time limit."""

import asyncio
import inspect
from collections.abc import Iterator
from typing import Any

import pytest

from callboard import session
from loop import LOOP
from real_node import binary, real_node

#: The limit includes time that a test skips on the loop's clock.
SECONDS_MAX = 300


@pytest.fixture(autouse=True)
def long_handshake_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Relaxes the handshake timeout, because a scripted node responds only when the test does."""
    monkeypatch.setattr(session, "HANDSHAKE_SECONDS", SECONDS_MAX)


@pytest.fixture
def node_binary(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets `TestNode` find the CLI."""
    monkeypatch.setenv("CALLBOARD", str(binary()))


@pytest.fixture(scope="session")
def server() -> Iterator[str]:
    """The address of a shared real node. Each test uses its own actor types or keys."""
    with real_node() as address:
        yield address


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Any:
    """Runs async test functions. Other tests are left to pytest."""
    function = pyfuncitem.obj
    if not inspect.iscoroutinefunction(function):
        return None
    names = pyfuncitem._fixtureinfo.argnames
    arguments = {name: pyfuncitem.funcargs[name] for name in names}
    LOOP.run_until_complete(asyncio.wait_for(function(**arguments), SECONDS_MAX))
    return True
