"""Commands, permissions and status, which are the same for every broker."""

import contextlib
import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest

from contract import INBOX, LEDGER, numbered
from nats_broker import JetStream
from processes import CALLBOARD, ROOT, TIMEOUT, eventually, request
from services import Message

WEBHOOK = {"webhook": {"unauthenticated": True}} | INBOX


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with contextlib.closing(JetStream(tmp_path_factory.mktemp("nats"))) as server:
        yield server


def describe(app, name="in"):
    return json.loads(app.run("connectors", "describe", name, "-o", "json"))


def test_a_source_is_paused_moved_deleted_and_applied_again(app, broker, topic):
    source = broker.source(topic) | LEDGER | {"start": "latest"}
    broker.publish(topic, numbered([1]))
    app.apply(sources={"in": source})
    broker.publish(topic, numbered([2]))
    assert app.wait_for_items("Ledger", "k0") == [2]

    app.run("connectors", "pause", "in")
    broker.publish(topic, numbered([3, 4]))
    assert "unchanged" in app.try_apply(sources={"in": source}).stdout
    app.wait_for("in", state="paused", lag=2)
    assert re.search(r"in +source +jetstream +paused +2 ", app.run("connectors", "list"))
    metrics = request(f"{app.connectors[0].admin_url}/metrics")[1].decode()
    assert 'callboard_connect_lag_events{connector="in",partition="0"} 2' in metrics
    assert "between 1 and 5" in app.attempt("connectors", "seek", "in", 99).stderr
    app.run("connectors", "seek", "in", 4)
    app.run("connectors", "resume", "in")
    assert app.wait_for_items("Ledger", "k0", 2) == [2, 4]

    app.run("connectors", "delete", "in")
    assert app.attempt("connectors", "describe", "in").returncode == 3
    broker.publish(topic, numbered([5]))
    app.apply(sources={"in": source})
    assert app.wait_for_items("Ledger", "k0", 3) == [2, 4, 5]
    app.run("connectors", "seek", "in", "2001-01-01")
    assert app.wait_for_items("Ledger", "k0", 8) == [2, 4, 5, 1, 2, 3, 4, 5]


def test_only_admins_define_connectors(app, broker, topic):
    operator = app.key("ops", "--role", "operator", "--role", "host", "--everywhere")
    sources = {"in": broker.source(topic) | LEDGER}
    assert app.try_apply(operator, sources=sources).returncode == 7
    admin = app.key("root", "--role", "admin", "--everywhere")
    assert app.try_apply(admin, sources=sources).returncode == 0
    assert "running" in app.attempt("connectors", "list", token=operator).stdout
    cursor = f"in/{topic}/0"
    reserved = ["--system", "callboard.connect"]
    for command in (
        ["connectors", "pause", "in"],
        ["invoke", f"callboard.connect.Cursor/{cursor}", "commit"],
        ["actors", "delete", "Registry", *reserved],
    ):
        assert app.attempt(*command, token=operator).returncode == 7, command
    app.run("access", "allow", "key:ops", "caller", "Registry", "--action", "pause", *reserved)
    assert app.attempt("connectors", "pause", "in", token=operator).returncode == 0

    call = {"type": "callboard.connect.Cursor", "key": cursor, "action": "commit", "payload": None}
    app.run("invoke", "Inbox/a", "tell", "-d", json.dumps(call))
    eventually(lambda: "only connectors may call" in app.run("failures", "-o", "json"))


def test_a_bad_definition_is_explained_and_nothing_is_stored(app, broker, topic):
    good = broker.source(topic) | LEDGER
    elsewhere = {"part": "subject", "prefix": "b."}
    for bad, cause in (
        (broker.source(topic, password="hunter2"), "{secret: NAME}"),
        (broker.source(topic, servers=f"nats://a:hunter2@{broker.hosts[0]}"), "credentials"),
        (broker.source(topic, password={"secret": "CALLBOARD_TOKEN"}), "does not exist"),
        (broker.source(topic, servers=app.addresses[0]), f"--allow-host {app.addresses[0]}"),
        ({"acton": "add"}, "unknown field `acton`"),
        ({"channel": "news"}, "either `type` and `action`, or `channel`"),
        ({"key": "customer.id"}, "{field: PATH}"),
        ({"format": "text", "key": {"field": "id"}}, "has no fields"),
        ({"filter": [{"header": "a", "equals": it} for it in "xy"]}, "no event can meet"),
        ({"filter": [{"header": it, "prefix": it} for it in "aA"]}, "no event can meet"),
        ({"filter": {"part": "subject", "equals": "orders.*"}}, "no wildcards"),
        (broker.source(topic, subject="a.>") | {"filter": elsewhere}, "no event of a.>"),
        ({"key": {"field": "$.items[*].id"}}, "single value"),
        ({"filter": [{"header": "a", "equals": None}]}, "in quotes"),
        ({"key": "subject", "key_format": "integer"}, "is text"),
        ({"format": "avro"}, "schema_registry"),
        ({"schema_registry": {"url": f"http://{app.addresses[0]}"}}, "--allow-host"),
        ({"start": {"group": "billing"}}, "only Kafka"),
        ({"start": "yesterday"}, "earliest, latest"),
        ({"deduplication": {"window": "1h"}}, "offsets"),
    ):
        result = app.try_apply(sources={"a": good, "b": good | bad})
        assert (result.returncode, cause in result.stderr) == (2, True), result.stderr
        assert "hunter2" not in result.stderr + app.run("failures", "-o", "json")
    assert app.run("connectors", "list", "-o", "name") == ""
    result = app.try_apply(sources={"a": good | {"action": "Add"}, "b": good | {"type": "Later"}})
    assert "the actions are add" in result.stderr
    assert "no host has registered the type Later" in result.stderr


def test_a_toml_file_from_windows_is_applied(app):
    app.add_connector()
    file = app.folder / "my connectors.TOML"
    text = "[sources.in]\nchannel = 'żółć'\nwebhook.unauthenticated = true\n"
    file.write_text(text, "utf-16")
    assert "save it as UTF-8" in app.attempt("connectors", "apply", file).stderr
    file.write_text(text, "utf-8-sig", newline="\r\n")
    app.run("connectors", "apply", "-f", file)
    assert describe(app)["definition"]["channel"] == "żółć"


def test_variables_may_be_blank_or_quoted(app):
    names = ("TLS_CERT", "LOG", "ALLOW_CLOUD_IDENTITY", "ALLOW_HOSTS")
    env = {f"CALLBOARD_CONNECT_{name}": "" for name in names}
    connector = app.add_connector(env=env | {"CALLBOARD_CONNECT_LOG_FORMAT": '"json" '})
    assert json.loads(connector.log().splitlines()[0])["level"] == "INFO"


def test_the_commands_say_when_no_process_is_running(app):
    result = app.try_apply(sources={"in": WEBHOOK})
    assert (result.returncode, "start callboard-connect" in result.stderr) == (4, True)
    connector = app.add_connector()
    app.apply(sources={"in": WEBHOOK})
    connector.signal(signal.SIGTERM)
    assert connector.process.wait(TIMEOUT) == 0
    assert describe(app)["state"] == "stopped"


def test_a_dead_letter_is_delivered_after_the_definition_is_corrected(app, broker, topic):
    source = broker.source(topic) | INBOX
    app.apply(sources={"in": source | {"key": {"field": "costumer"}}})
    broker.publish(topic, [Message(None, b'{"customer": 7}', headers={"tenant": "a"})])
    [letter] = app.wait_for_dead_letters(1)
    assert (letter["argument"], letter["attempts"]) == ({"customer": 7}, 1)
    eventually(lambda: '"costumer" is missing' in str(describe(app)["lastError"]))
    app.run("dead-letters", "retry", letter["id"])
    assert app.wait_for_dead_letters(1)[0]["message"] == letter["message"]

    app.apply(sources={"in": source | {"key": {"field": "customer"}}})
    app.run("dead-letters", "retry", "--all")
    [item] = app.wait_for_items("Inbox", "7")
    assert (item["metadata"]["event-id"], item["metadata"]["tenant"]) == (f"{topic}/0/1", "a")
    assert app.dead_letters() == []


def test_the_definitions_in_the_manual_are_valid(app):
    app.add_connector(None, "--allow-host", "*", "--allow-cloud-identity")
    app.run("certs", app.folder / "certs", "--host", "localhost")
    pages = [ROOT / "docs/connectors.md", *(ROOT / "docs/connectors").glob("*.md")]
    blocks = [it for page in pages for it in re.findall(r"```yaml\n([^`]*)", page.read_text())]
    assert len(blocks) >= len(pages)
    for block in blocks:
        for setting, name in re.findall(r"([\w-]+): \{ ?secret: ([\w.-]+)", block):
            pem = (app.folder / "certs/ca.pem").read_text()
            (app.secrets / name).write_text(pem if setting == "ca" else "ab" * 16)
        for name in re.findall(r"secret: ([\w.-]+)", block):
            if not (app.secrets / name).exists():
                (app.secrets / name).write_text("ab" * 16)
        file = app.folder / "manual.yaml"
        file.write_text(block)
        # A dry run opens no connection.
        app.run("connectors", "apply", "--dry-run", file)
    assert app.run("connectors", "list", "-o", "name") == ""


def test_the_commands_in_the_manual_work(app, broker, topic):
    definitions = {"sources": {"orders": broker.source(topic) | LEDGER}}
    (app.folder / "connectors.yaml").write_text(json.dumps(definitions))
    blocks = re.findall(r"```sh\n([^`]*)", (ROOT / "docs/connectors/operations.md").read_text())
    path = {"PATH": f"{Path(CALLBOARD).parent}:{os.environ['PATH']}"}
    output = subprocess.check_output(
        ["sh", "-ec", "".join(blocks)], cwd=app.folder, env=app.connection(app.admin_key) | path
    )
    assert b"deleted" in output
    assert "group:on-call" in app.run("access", "rules")
