"""The fixture that gives each test its own processes."""

import pytest

from deployment import Deployment


@pytest.fixture
def app(tmp_path):
    with Deployment(tmp_path) as deployment:
        yield deployment
