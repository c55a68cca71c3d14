"""Queries and projections that are declared in a proto."""

import contextlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from deployment import Client
from processes import eventually, kill_tree, request, run

HERE = Path(__file__).parent
INVOICE = {"customer": "42", "lines": ["tea", "cake"]}


@pytest.fixture
def start(app):
    def start(**settings):
        out = app.folder / "generated"
        result = run("gen", "--lang", "python", "-I", HERE, "--out", out, HERE / "invoice.proto")
        assert result.returncode == 0, result.stderr
        client = app.start(**settings)
        app.run_host(HERE / "invoice_host.py", app.folder)
        client.call("Invoice/a/Put", **INVOICE)
        return client

    return start


def test_the_command_line_finds_the_rows_of_a_reply_and_the_types_of_parameters(start):
    admin = start(ACCESS__REQUIRED="true", ACCESS__ADMIN_KEY="the-admin-key-of-this-test-node-1")
    caller = Client(admin.addresses, admin.run("keys", "create", "c", "--role", "caller")["secret"])
    for name in ("First", "List"):
        assert admin.run("query", "Invoice", name, "-p", "customer=42")["rows"] == [INVOICE]
        # A caller may not read the declaration.
        assert caller.run("query", "Invoice", name, "-p", 'customer="42"')["rows"] == [INVOICE]


def test_a_rebuild_deletes_nothing_if_a_source_does_not_fit_its_state(app, start):
    client = start()
    source = {"type": "Invoice", "key": "customer"}
    host = app.host(Totals={"sources": [source]})
    client.run("projections", "list", "--wait")
    app.host(host, Totals={"sources": [source | {"key": "client"}]})
    refused = client.attempt("projections", "rebuild", "Totals", "--yes")
    assert refused.returncode != 0
    assert "has no field" in refused.stdout + refused.stderr
    assert list(client.states("Totals")) == ["42"]


def test_a_restarting_node_never_reports_that_a_type_does_not_exist(app, start):
    """The descriptors of a projection make the node's first catalog slow to build."""
    url = f"http://{start().addresses[0]}/v1/default/Invoice:List?customer=42"

    def first_response():
        with contextlib.suppress(OSError):
            return request(url)

    for _ in range(5):
        kill_tree(app.nodes[0].process)
        with ThreadPoolExecutor() as pool:
            response = pool.submit(eventually, first_response)
            app.launch(app.nodes[0])
        status, body = response.result()
        assert status in (200, 503), body
