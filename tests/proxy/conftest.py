"""Fixtures: a node, an endpoint of each dialect, and the proxies between them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from endpoint import Endpoint
from processes import Node, Proxy
from spawn import Application


@pytest.fixture
def node(tmp_path):
    with Node(tmp_path / "data") as node:
        yield node


@pytest.fixture
def endpoint():
    endpoint = Endpoint()
    yield endpoint
    endpoint.stop()


@pytest.fixture
def start_proxy(node, endpoint):
    with ExitStack() as stack:
        yield lambda *flags, env=None: stack.enter_context(
            Proxy(node, endpoint.url, *flags, env=env)
        )


@pytest.fixture
def threads():
    with ThreadPoolExecutor(16) as pool:
        yield pool


@pytest.fixture
def app(node, tmp_path):
    app = Application()
    app.flags = ["--spawn", "--registration-file", tmp_path / "registration"]
    with Proxy(node, *app.flags, env=app.env) as app.proxy:
        yield app
    app.server.shutdown()
