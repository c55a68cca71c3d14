"""Each file has a namespace with an operator of its own. Its tests build on each other."""

import uuid

import pytest

from database import Postgres
from kube import CHART, Namespace, run


@pytest.fixture(scope="module")
def postgres():
    server = Postgres()
    yield server
    server.control("stop")


@pytest.fixture(scope="module")
def ns(request):
    run("kubectl", "apply", "--server-side", "--force-conflicts", "-f", CHART / "files/crds.yaml")
    name = f"{request.module.__name__.removesuffix('_tests')}-{uuid.uuid4().hex[:4]}"
    namespace = Namespace(name).create(getattr(request.module, "POD_SECURITY", "restricted"))
    namespace.install_operator()
    yield namespace
    run("kubectl", "delete", "namespace", name, "--wait=false", "--ignore-not-found")


def pytest_runtest_setup(item):
    # Without this, every later test would wait for its timeout.
    if failed := getattr(item.module, "failed", None):
        pytest.fail(f"not run, because {failed} failed", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed and not hasattr(item.module, "failed"):
        item.module.failed = item.name
        if namespace := item.funcargs.get("ns"):
            report.sections.append(("Kubernetes", namespace.diagnostics()))
    return report
