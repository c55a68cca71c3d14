"""A backlog from many senders to one actor, such as that of a projection with one key."""

from pathlib import Path

import pytest

from processes import eventually, kill_tree

HOST = Path(__file__).with_name("backlog_host.py")
# More senders than the 64 that get a queue marker.
SENDERS = [f"s{number}" for number in range(150)]
TELLS_EACH = 80
# What is killed after how many tells. Each interval overflows the actor's cache of 1,024 ids.
KILLS = {3_000: "node", 6_000: "host", 9_000: "node"}


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_tells_from_many_senders_apply_once_and_in_order_across_kills(app, database):
    if database != "sqlite":
        app.use_database(database)
    client = app.start()
    (node,) = app.nodes
    app.stop(app.run_host(HOST, app.folder))
    app.run_host(HOST)
    for sender in SENDERS:
        client.call(f"Sender/{sender}/send", name=sender, count=TELLS_EACH)
    for total in KILLS:
        (app.folder / f"pause-{total}").touch()

    host = app.run_host(HOST, app.folder)
    for total, victim in KILLS.items():
        pause = app.folder / f"pause-{total}"
        eventually(pause.with_suffix(".reached").exists)
        kill_tree(node.process if victim == "node" else host)
        pause.unlink()
        if victim == "node":
            app.launch(node)
        else:
            host = app.run_host(HOST, app.folder)

    expected = {"total": len(SENDERS) * TELLS_EACH, "latest": dict.fromkeys(SENDERS, TELLS_EACH)}
    eventually(lambda: client.call("Tally/main/get")["total"] >= expected["total"])
    assert client.call("Tally/main/get") == expected
