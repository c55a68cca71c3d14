"""`callboard import --from-spawn` on real databases, and the guide "Migrating from Spawn"."""

import base64
import json
import re
import shlex
import subprocess
from urllib.parse import unquote, urlsplit

import pytest

from processes import ROOT, Proxy, run
from spawn import JSON_TYPE, SYSTEM, UNNAMED, encode, invocation

KEY = {"SPAWN_STATESTORE_KEY": base64.b64encode(bytes(range(32))).decode()}
# The library that Spawn uses, Cloak, wrote this for the JSON state {"total":40,"told":0}.
ENCRYPTED = bytes.fromhex(
    "010a4145532e47434d2e56310cbed003f09942eaff95522cda0bd52a728099cfea798e"
    "e5648886c89597221be398c7884cfe55b7a0aa66452f33d98d635c66e6ebd81f"
)
STATE = {"total": 40, "told": 0}
COLUMNS = {
    "postgres": "actor varchar(255), system varchar(255), tags jsonb, data_type text, data bytea)",
    "mysql": "actor varchar(255), `system` varchar(255), tags json, data_type text, data longblob) "
    "CHARSET utf8mb4",
    "mariadb": "actor text, system text, tags json, data_type text, data longblob) "
    "CHARSET utf8mb4 WITH SYSTEM VERSIONING",
}


class Database:
    def __init__(self, kind):
        scripts = ROOT / "tests/scripts"
        self.kind = kind
        self.script = (
            [scripts / "postgres.sh"] if kind == "postgres" else [scripts / "mysql.sh", kind]
        )
        self.url, self.folder = self.manage("start").split()

    def manage(self, *arguments):
        return subprocess.check_output([*self.script, *arguments], text=True).strip()

    def sql(self, text):
        if self.kind == "postgres":
            subprocess.check_output([f"{self.manage('programs')}/psql", "-qXc", text, self.url])
        else:
            name = urlsplit(self.url).path[1:]
            self.manage("sql", self.folder, f"SET NAMES utf8mb4; USE {name}; {text}")

    def fill(self, rows, system=SYSTEM):
        """Stores rows of (name, type URL, data)."""
        blob = "'\\x{}'" if self.kind == "postgres" else "x'{}'"
        self.sql("DROP TABLE IF EXISTS snapshots")
        self.sql(f"CREATE TABLE snapshots (id bigint PRIMARY KEY, {COLUMNS[self.kind]}")
        values = [
            f"""({id}, '{name}', '{system}', '{{"tier": "gold"}}', '{url}', """
            f"{blob.format(data.hex()) if data else 'NULL'})"
            for id, (name, url, data) in enumerate(rows)
        ]
        for start in range(0, len(values), 300):
            self.sql(f"INSERT INTO snapshots VALUES {','.join(values[start : start + 300])}")

    def variables(self):
        url = urlsplit(self.url)
        values = {"TYPE": self.kind, "HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:]}
        values |= {"USERNAME": url.username, "SECRET": unquote(url.password or "")}
        return KEY | {f"PROXY_DATABASE_{name}": str(value) for name, value in values.items()}


@pytest.fixture(scope="module", params=COLUMNS)
def database(request):
    database = Database(request.param)
    yield database
    database.manage("stop", database.folder)


def run_import(node, database, *flags, env=KEY):
    return run("--server", node.address, "import", "--from-spawn", database.url, *flags, env=env)


def test_every_row_arrives_and_a_second_import_changes_nothing(node, app, database):
    empty = "type.googleapis.com/shop.Wishes"
    carts = [(f"cart-{number}", JSON_TYPE, ENCRYPTED) for number in range(1100)]
    database.fill([("Till", JSON_TYPE, encode({1: "7"})), ("店🙂", empty, None), *carts])
    app.register(app.actor("Till"), app.actor("Cart", UNNAMED), app.actor("List", UNNAMED))
    for outcome in ("created", "unchanged"):
        flags = ["--parent", "List=shop.Wishes", "--parent", "Cart", "-o", "json"]
        result = run_import(node, database, *flags)
        assert result.returncode == 0, result.stderr
        assert json.loads(result.stdout)[outcome] == 1102
    assert (app.invoke("Till", "add", 1), app.invoke("cart-1099", "get")) == (8, STATE)
    assert app.turns[0].get(3).map(5) == {"tier": "gold"}
    assert app.send("/x/actors/x/invoke", invocation("店🙂", "get")).get(4) == encode({1: empty})


def test_a_row_that_cannot_be_imported_is_named_and_stops_everything(node, app, database):
    database.fill([("Till", JSON_TYPE, encode({1: "7"})), ("cart-1", JSON_TYPE, ENCRYPTED)])
    assert "--register-only" in run_import(node, database).stderr
    app.register()
    wrong_key = {"SPAWN_STATESTORE_KEY": base64.b64encode(bytes(32)).decode()}
    for cause, parent, env in [
        ("--parent", "Cart=basket-*", KEY),
        ('"Crat" is not registered', "Crat", KEY),
        ("set SPAWN_STATESTORE_KEY", "Cart", {}),
        ("SPAWN_STATESTORE_KEY is wrong", "Cart", wrong_key),
    ]:
        result = run_import(node, database, "--parent", parent, env=env)
        assert result.returncode != 0 and cause in result.stderr and "cart-1" in result.stderr
    assert node.state("Till", SYSTEM) is None
    assert "match no type: 1" in run_import(node, database, "--skip-unmatched").stderr
    assert node.state("Till", SYSTEM) == 7


def test_two_rows_for_one_actor_are_refused(node, app, database):
    database.fill([("a", JSON_TYPE, encode({1: total})) for total in "12"])
    app.register()
    result = run_import(node, database, "--parent", "Cart", "--on-conflict", "replace")
    assert "several rows" in result.stderr
    assert node.state("Cart/a", SYSTEM) is None


def test_the_guide_migrates_a_node_application(node, database):
    database.fill([("cart-1", JSON_TYPE, ENCRYPTED)], "spawn-system")
    page = (ROOT / "docs/migrating-from-spawn.md").read_text().replace("Cart", "RelaySpawn")
    page = page.replace("app.js", shlex.quote(str(ROOT / "tests/languages/spawn/app.mjs")))
    commands = [shlex.split(text)[1:] for text in re.findall(r"```sh\n(.*?)```", page, re.S)]
    register, import_states, proxy, invoke = commands
    env = database.variables() | {"PROXY_HTTP_PORT": "0", "USER_FUNCTION_PORT": "0"}
    for command in (register, import_states):
        result = run("--server", node.address, *command, env=env)
        assert result.returncode == 0, result.stderr
    with Proxy(node, *proxy[1:], env=env):
        node.call("RelaySpawn/cart-1/pass", {"amount": 2, "route": []}, system="spawn-system")
        assert json.loads(node.run(*invoke))["total"] == 42
