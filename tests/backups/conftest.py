"""Fixtures. All tests share one S3 server."""

import os

import pytest

from deployment import Deployment
from s3 import CREDENTIALS, S3Server


@pytest.fixture(autouse=True)
def credentials(monkeypatch):
    """Replaces any real cloud credentials of the machine."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_")):
            monkeypatch.delenv(name)
    for name, value in CREDENTIALS.items():
        monkeypatch.setenv(name, value)


@pytest.fixture(scope="session")
def s3(tmp_path_factory):
    with S3Server(tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture
def deployment(tmp_path):
    with Deployment(tmp_path) as running:
        yield running
