"""Fixtures. All tests share one S3 server."""

import os
import uuid

import pytest

from backed_up import App
from deployment import Deployment
from relays import BucketRelay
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


@pytest.fixture
def app(tmp_path):
    with App(tmp_path) as running:
        yield running


@pytest.fixture
def directory(tmp_path):
    """A backup's directory, with characters that are special in a URL."""
    return tmp_path / "säkerhet 100% #1"


@pytest.fixture
def bucket(s3):
    """A relay to the S3 server, whose `url` is a new backup."""
    with BucketRelay(s3.address) as relay:
        relay.prefix = uuid.uuid4().hex
        relay.url = s3.url(relay.prefix, relay.address)
        yield relay
