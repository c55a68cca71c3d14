"""Continuous backups in a directory: restores, damage, keys, fencing and retention."""

import contextlib
import os
import re
import shutil
import signal
import sqlite3
import subprocess
from pathlib import Path

import pytest

from backed_up import HOST, segments
from deployment import ENCRYPTED, Client
from ledger import Load
from processes import TIMEOUT, Server, eventually, kill_tree


def test_a_node_that_lost_its_disk_restores_itself(app, directory):
    client = app.begin(directory, BACKUP__WAIT_FOR_UPLOAD="true")
    with Load(client.addresses) as load:
        load.advance(25)
        app.lose_disk()
    app.launch(app.node)
    assert load.check_prefix(client) == []


def test_a_restore_to_an_earlier_time_continues_the_backup_and_keeps_the_later_states(
    app, directory
):
    client = app.begin(directory)
    early = app.note(text="early")
    for _ in range(3):
        app.stop_node()
        app.launch(app.node)
    epoch = client.call("Note/a/set", text="late")
    # A node that stops uploads its last changes.
    app.stop_node()
    [listed] = app.command("backup", "list")["items"]
    assert listed["from"] < early < listed["to"]
    assert "already has data" in app.error("restore", directory, "--data", app.node.data)

    app.lose_disk()
    restored = app.command("restore", directory, "--at", early, "--data", app.node.data)
    assert restored["time"] == early
    app.launch(app.node)
    assert client.call("Note/a/set", again=True) > epoch
    app.uploaded()
    app.lose_disk()
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "early", "again": True}}
    assert app.past(listed["to"]) == {"text": "late"}
    assert "in the future" in app.error("backup", "verify", "--at", "2999-01-01T00:00:00Z")


def test_chosen_actors_go_back_while_the_node_runs(app, directory):
    client = app.begin(directory)
    client.call("Note/a/set", text="good", log=[1, 2], tags={"team": "x"})
    client.call("Note/deleted/set", text="good")
    client.call("Note/quiet/set", text="good")
    good = app.note("other", text="good")
    for key in ("a", "quiet", "other", "new"):
        client.call(f"Note/{key}/set", text="bad", log=[3], tags={"team": "y"})
    client.run("actors", "delete", "Note/deleted")

    command = ["backup", "restore-actors", "--at", good, "--type", "Note"]
    keys = [f"--key={key}" for key in ("a", "quiet", "deleted", "new")]
    assert "--yes" in app.error(*command, *keys)
    result = app.attempt(*command, *keys, "--yes")
    assert result.returncode == 0, result.stderr
    assert 'no actor with the key "new"' in result.stderr
    texts = {key: state["text"] for key, state in client.states("Note").items()}
    assert texts == {"a": "good", "quiet": "good", "deleted": "good", "other": "bad", "new": "bad"}
    assert [value for _, value in client.log("Note/a")] == [1, 2]
    assert client.log("Note/quiet") == []
    assert app.command("export", "--tag", "team=x", "--no-logs")["key"] == "a"


@pytest.mark.parametrize("interruption", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_an_interrupted_check_leaves_no_copy_of_the_data(app, directory, interruption):
    app.begin(directory)
    app.uploaded()
    scratch = app.folder / "scratch"
    scratch.mkdir()
    _, terminal = [app.enter_context(os.fdopen(it, "wb")) for it in os.openpty()]
    verify = app.command_line("backup", "verify", directory)
    command = app.spawn(*verify, env={"TMPDIR": scratch}, stderr=terminal)
    eventually(lambda: list(scratch.glob("*/data/store.db")) or command.poll() is not None)
    command.send_signal(interruption)
    command.wait(TIMEOUT)
    assert not list(scratch.iterdir())


def flip(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def test_damage_is_reported_with_the_last_intact_time(app, directory):
    client = app.begin(directory)
    app.note(text="intact")
    count = len(segments(directory))
    app.note(text="damaged")
    app.note(text="last")
    app.stop_node()
    app.lose_disk()
    assert app.command("backup", "verify")["actors"] == 2
    original = {path: path.read_bytes() for path in segments(directory)}
    *_, before, victim = segments(directory)[: count + 1]
    damages = [
        ("is missing", lambda: [path.unlink() for path in segments(directory)[count:]]),
        ("truncated or altered", lambda: os.truncate(victim, 100)),
        ("truncated or altered", lambda: flip(victim)),
        ("replaced by another", lambda: shutil.copy(before, victim)),
        ("is missing", victim.unlink),
    ]
    for expected, damage in damages:
        for path, data in original.items():
            path.write_bytes(data)
        damage()
        for error in (app.error("backup", "verify"), app.refusal(app.node)):
            assert re.search(f"{victim.name} .*{expected}", error)
        assert not (app.node.data / "store.db").exists()

    time = re.search(r"--at (\S+Z)", error)[1]
    app.command("restore", directory, "--at", time, "--data", app.node.data)
    app.launch(app.node)
    assert client.states("Note") == {"a": {"text": "intact"}}
    assert app.past(app.note(text="repaired")) == {"text": "repaired"}


def test_a_running_node_repairs_its_backup(app, directory):
    app.begin(directory)
    app.note(text="one")
    flip(segments(directory)[-1])
    assert "damaged" in app.error("backup", "verify")
    app.command("backup", "--upload")
    assert app.command("backup", "verify")["actors"] == 2

    with Load(app.client.addresses):
        (directory / "bases").rename(app.folder / "deleted")
        eventually(lambda: list(directory.glob("bases/*")))
    assert app.past(app.uploaded()) == {"text": "one"}


def test_a_disk_that_is_unmounted_and_mounted_again(app, directory):
    client = app.begin(directory)
    for number in range(5):
        app.note(number=number)
    disk = directory.rename(app.folder / "unmounted")
    client.call("Note/a/set", number=5)
    eventually(lambda: "mount its disk" in app.problem("BACKUP_FAILING"))

    # The mount point is an empty directory that everyone can read.
    directory.mkdir(0o755)
    app.uploaded()
    assert (directory / "log").stat().st_mode & 0o077 == 0
    directory.rename(app.folder / "hidden")
    disk.rename(directory)
    assert app.past(app.note(number=6)) == {"number": 6}


def test_an_encrypted_backup_hides_keys_and_needs_the_right_key(app, directory):
    client = app.begin(directory, **ENCRYPTED)
    app.note("Zq7xKw9v", text="one")
    stored = b"".join(path.read_bytes() for path in segments(directory))
    assert b"Zq7xKw9v" not in stored
    assert b"Ledger" not in stored
    for keys in ("", "first:" + "ab" * 32, "other:" + "ab" * 32):
        app.settings["STORE__ENCRYPTION_KEYS"] = keys
        assert "cannot be decrypted" in app.refusal(app.new_node())
    # After a rotation, the newest base needs only the new key, but the stored values do not.
    both = f"{keys}\n{ENCRYPTED['STORE__ENCRYPTION_KEYS']}"
    app.settings["STORE__ENCRYPTION_KEYS"] = both
    app.stop_node()
    app.launch(app.node)
    app.command("backup", "--upload")
    app.settings["STORE__ENCRYPTION_KEYS"] = keys
    assert 'the key "first"' in app.refusal(app.new_node())

    app.settings["STORE__ENCRYPTION_KEYS"] = both
    twice = app.new_node()
    twice.address = app.node.address
    assert "failed to listen" in app.refusal(twice)
    # The failed restores have not fenced the node.
    app.note("Zq7xKw9v", text="two")
    app.lose_disk()
    app.launch(app.node)
    assert client.states("Note") == {"Zq7xKw9v": {"text": "two"}}


def test_a_copy_or_a_stranger_never_writes_into_the_same_backup(app, directory):
    app.begin(directory)
    app.stop_node()
    copy, stranger = app.new_node(), app.new_node()
    shutil.copytree(app.node.data, copy.data)
    app.launch(app.node)
    with Server("dev", "--ephemeral", "--port", 0, "--admin-port", 0, env=app.environment()):
        app.note(text="one")
    assert "belongs to another node" in app.refusal(copy)

    app.settings["BACKUP__URL"] = ""
    app.launch(stranger)
    kill_tree(stranger.process)
    app.settings["BACKUP__URL"] = str(directory)
    assert "belongs to another node" in app.refusal(stranger)

    # The old node notices its replacement although it is idle.
    app.stop_node()
    old = app.spawn_node(app.node, stderr=subprocess.PIPE)
    eventually(lambda: app.attempt("health").returncode == 0)
    app.launch(app.new_node())
    error = old.communicate(timeout=TIMEOUT)[1]
    assert old.returncode != 0
    assert "another node has taken over" in error
    assert "restart the node" not in error
    assert "belongs to another node" in app.refusal(app.node)


def test_restore_from_makes_an_independent_copy(app, directory):
    app.begin(directory)
    early = app.note(text="early")
    app.note(text="late")
    copy = app.new_node()
    app.settings |= {"BACKUP__URL": str(app.folder / "own"), "BACKUP__RESTORE_AT": early}
    app.settings["BACKUP__RESTORE_FROM"] = str(app.folder / "typo")
    assert "holds no backup" in app.refusal(copy)
    app.settings["BACKUP__RESTORE_FROM"] = str(directory)
    app.launch(copy)
    assert Client([copy.address]).states("Note") == {"a": {"text": "early"}}
    assert app.past(app.note(text="alive"), directory) == {"text": "alive"}


def test_old_times_expire_and_the_latest_state_stays(app, directory):
    app.begin(directory, BACKUP__RETENTION="2s")
    expired = app.note(text="old")
    old = segments(directory)
    app.note(text="new")
    eventually(lambda: not any(path.exists() for path in old))
    assert "before the oldest time" in app.error("backup", "verify", "--at", expired)
    app.lose_disk()
    app.launch(app.node)
    assert app.client.states("Note") == {"a": {"text": "new"}}


def test_a_restart_uploads_only_differences_and_a_shrinking_file_stays_whole(app, directory):
    client = app.begin(directory)
    app.load("Note", {f"k{n}": {"text": os.urandom(50_000).hex()} for n in range(200)})
    app.uploaded()
    client.call("Note/a/set", text="just before the crash")
    kill_tree(app.node.process)
    app.launch(app.node)
    assert app.past(app.uploaded()) == {"text": "just before the crash"}
    assert app.metric("backup_uploaded_bytes_total") < 1_000_000

    client.run("purge", "--type", "Note", "--prefix", "k", "--yes")
    database = app.node.data / "store.db"
    eventually(lambda: database.stat().st_size < 8_000_000)
    app.note(text=os.urandom(400_000).hex())
    assert app.command("backup", "verify")["actors"] == 2


def test_the_writes_of_another_process_are_backed_up_too(app, directory):
    app.begin(directory)
    app.note(text="one")
    with contextlib.closing(sqlite3.connect(app.node.data / "store.db", timeout=60)) as shell:
        shell.executescript("CREATE TABLE extra AS SELECT 7; PRAGMA wal_checkpoint(TRUNCATE)")
    app.note(text="two")
    app.command("restore", directory, "--data", app.folder / "copy")
    with contextlib.closing(sqlite3.connect(app.folder / "copy/store.db")) as shell:
        assert shell.execute("SELECT * FROM extra").fetchall() == [(7,)]


@pytest.mark.parametrize(
    ("setting", "value", "expected"),
    [
        ("URL", "s3://key:hunter2@bucket/x", "must not contain credentials"),
        ("URL", "s3://bucket/x?secret_access_key=hunter2", "not an option"),
        ("URL", "s3:/bucket", "s3://BUCKET/PREFIX"),
        ("URL", "s3://bucket?endpoint=127.0.0.1:9", "http://HOST:PORT"),
        ("URL", "s3://bucket?endpoint=http://127.0.0.1:9?region=x", "separate options with &"),
        ("URL", "{data}/backup", "inside the data directory"),
        ("RETENTION", "6m", "6months"),
        ("WAIT_FOR_UPLOAD", "true", "needs backup.url"),
    ],
)
def test_a_wrong_setting_is_explained(app, setting, value, expected):
    node = app.new_node()
    app.settings[f"BACKUP__{setting}"] = value.format(data=node.data)
    error = app.refusal(node)
    assert expected in error
    assert "hunter2" not in error


def test_a_backup_of_format_1_is_restored(app):
    """The archive is the encrypted backup of a node on which `Ledger/kept` has added 1 to 10."""
    archive = Path(__file__).with_name("format-1.tar.gz")
    subprocess.run(["tar", "-xzf", archive, "-C", app.folder], check=True)
    client = app.start(BACKUP__RESTORE_FROM=str(app.folder / "backup"), **ENCRYPTED)
    assert client.query_once("Ledger:upTo?last=10")["rows"] == [{"key": "kept"}]
    assert [it["name"] for it in client.run("schedule", "list")["items"]] == ["leap"]
    app.run_host(HOST)
    assert client.send("/Ledger/kept/add", 11) == 11
    assert client.log("Ledger/kept") == [(n, n) for n in range(1, 12)]
