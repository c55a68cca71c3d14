"""Runs the commands of the manual's pages on backups and moves."""

import re
import shlex
import uuid

from processes import ROOT


def blocks(page, language):
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def run_block(app, block, values):
    for line in block.splitlines():
        result = app.attempt(*(values.get(word, word) for word in shlex.split(line)[1:]))
        assert result.returncode == 0, line + result.stderr


def test_the_commands_for_backups(app, s3):
    url = s3.url(uuid.uuid4().hex)
    client = app.begin(url)
    values = {
        "s3://acme-backups/shop": url,
        "2027-01-31T09:00:00Z": app.note(text="good"),
        "restored": app.folder / "restored",
    }
    app.note(text="bad")
    app.settings.clear()
    # The first block starts the node.
    for block in blocks("backups.md", "sh")[1:]:
        run_block(app, block, values)
    assert client.states("Note") == {"a": {"text": "good"}}
    assert (app.folder / "restored/store.db").exists()

    config = app.folder / "callboard.toml"
    config.write_text(blocks("backups.md", "toml")[0].replace("s3://acme-backups/shop", url))
    assert app.command("backup", "verify", "--config", config)["actors"] == 2


def test_the_commands_for_moves(app):
    values = {"postgres://callboard:secret@db.internal/callboard": app.use_database("postgres")[0]}
    client = app.start(STORE__URL="")
    move, abandon = blocks("moving-the-store.md", "sh")
    run_block(app, abandon, values)
    assert client.run("store", "status")["move"]["phase"] == "ABANDONED"
    run_block(app, move, values)
    assert client.run("store", "status")["url"].startswith("postgres://")
