"""Scheduled full backups of a shared database."""

import os

from deployment import ENCRYPTED, Client
from ledger import Load
from processes import TIMEOUT, eventually, kill_tree


def files(app):
    return [it["file"] for it in app.command("backup", "list")["items"]]


def test_backups_continue_after_a_failover_and_an_outage_and_expire(app, bucket):
    app.use_database("postgres")
    settings = {"BACKUP__SCHEDULE": "*/3 * * * * *", "BACKUP__RETENTION": "5s", **ENCRYPTED}
    client = app.begin(bucket.url, count=3, **settings)
    eventually(lambda: all(app.health(node)["backup"]["latest"] for node in app.nodes))
    members = client.run("cluster", "status")["nodes"]
    leader = next(it["address"] for it in members if it["role"] == "leader")
    app.nodes.sort(key=lambda node: node.address == leader)
    kill_tree(app.nodes.pop().process)
    client.addresses.remove(leader)
    before = set(files(app))

    bucket.fault = "credentials"
    assert "credentials" in eventually(lambda: app.problem("BACKUP_FAILING"))
    client.call("Note/a/set", text="after the failover")
    bucket.fault = None
    eventually(lambda: not before & set(files(app)))
    eventually(lambda: app.attempt("backup", "verify", "-o", "jsonl").stdout.count('"actors":2'))
    eventually(lambda: not app.problem("BACKUP_FAILING"))


def test_a_lost_database_is_restored_from_the_last_complete_upload(app, bucket):
    app.use_database("postgres")
    client = app.begin(bucket.url)
    # This needs an upload of several parts.
    states = {f"k{n}": {"text": os.urandom(100_000).hex()} for n in range(60)}
    app.load("Note", states)
    app.command("backup", "--upload")
    complete = files(app)
    client.call("Note/late/set")
    with bucket.holding(b"partNumber=2") as held:
        app.spawn(*app.command_line("backup", "--upload"))
        held()
        app.lose_disk()
    assert files(app) == complete

    app.settings["STORE__URL"] = ""
    assert "comes from a shared database" in app.refusal(app.node)
    app.use_database("mariadb")
    app.launch(app.node)
    assert client.states("Note") == states
    eventually(lambda: len(files(app)) > len(complete))


def test_a_recovery_takes_the_metadata_from_the_bucket_and_keeps_the_newer_actors(app, bucket):
    app.use_database("postgres")
    client = app.begin(bucket.url, **ENCRYPTED)
    with Load(client.addresses) as load:
        load.advance()
    app.command("backup", "--upload")
    client.call("Note/a/set", text="after the backup")
    app.lose_disk()
    recover = ["cluster", "recover", "--data", app.node.data]
    assert "holds no full backup" in app.error(*recover, "--backup", app.folder)
    app.command(*recover)
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "after the backup"}}
    assert load.scheduled <= {it["name"] for it in client.run("schedule", "list")["items"]}

    app.lose_disk()
    bucket.fault = "down"
    assert "--set backup.url=" in app.error(*recover)
    app.command(*recover, "--set", "backup.url=")


def test_a_continuous_backup_is_restored_into_a_shared_database(app, directory):
    client = app.begin(directory)
    client.send("/Ledger/a/add", 7)
    app.uploaded()
    app.use_database("postgres")
    copy = app.new_node()
    app.command("restore", directory, "--data", copy.data)
    app.launch(copy)
    assert app.node.process.wait(TIMEOUT) != 0
    restored = Client([copy.address])
    assert restored.log("Ledger/a") == [(1, 7)]
    assert restored.states("Ledger")["a"]["count"] == 1
