"""The fixtures that all connector tests share."""

import contextlib
import secrets

import pytest

from deployment import Deployment

pytest.register_assert_rewrite("contract")


@pytest.fixture
def app(tmp_path):
    with contextlib.closing(Deployment(tmp_path)) as deployment:
        yield deployment.start()


@pytest.fixture
def name():
    """A new name for a topic or queue, because the tests of a file share their broker."""
    return f"t{secrets.token_hex(5)}"


@pytest.fixture
def topic(app, broker, name):
    """A new topic or queue of the file's broker, and a connector process that may use it."""
    broker.create(name)
    app.add_connector(broker)
    return name


def pytest_terminal_summary(terminalreporter):
    for outcome in ("passed", "failed"):
        for report in terminalreporter.getreports(outcome):
            for label, value in report.user_properties:
                terminalreporter.write_line(f"{label}: {value}")
