"""Fixtures. The tests of one file and language share a node and its hosts."""

import uuid

import pytest

from language_hosts import build
from script_app import App, EphemeralNode

pytest.register_assert_rewrite("effect_checks")


@pytest.fixture(scope="module")
def language():
    return "python"


@pytest.fixture(scope="module")
def shared_app(language, tmp_path_factory):
    build([language])
    with App(tmp_path_factory.mktemp(language), language) as app:
        app.use(EphemeralNode())
        yield app


@pytest.fixture
def app(shared_app):
    shared_app.reset()
    logged = len(shared_app.node.log())
    yield shared_app
    print(shared_app.node.log()[logged:][-4000:])


@pytest.fixture
def own(tmp_path):
    """An app for a test that starts its own nodes."""
    with App(tmp_path) as app:
        yield app


@pytest.fixture
def key():
    """A unique name for the test's actor, limit, child or file."""
    return uuid.uuid4().hex
