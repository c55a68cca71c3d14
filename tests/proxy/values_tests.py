"""The table of values runs through every pair of languages. See tests/languages/README.md."""

import itertools
import json
import os
import re
import uuid

import pytest

from language_hosts import SDK_LANGUAGES, build, hosts, wait_for_types
from processes import ROOT, Node, request
from value_table import ROWS, Row, meaning, parse, timestamp

LANGUAGES = os.environ.get("LANGUAGES", ",".join(SDK_LANGUAGES)).split(",")
PAIRS = list(itertools.product(LANGUAGES, repeat=2))
NAMES = {"typescript": "TypeScript", "dotnet": "C#"}


def type_of(language):
    return f"Values{language.title()}"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    build(LANGUAGES)
    with Node(tmp_path_factory.mktemp("data")) as node, hosts(node, LANGUAGES):
        wait_for_types(node, [type_of(language) for language in LANGUAGES])
        yield node


class Actors:
    """The actors of all languages that have one key. Arguments are passed as JSON text."""

    def __init__(self, node):
        self.node = node
        self.key = uuid.uuid4().hex

    def url(self, language):
        return f"http://{self.node.address}/v1/default/{type_of(language)}/{self.key}"

    def post(self, language, action, argument=""):
        status, body = request(f"{self.url(language)}/{action}", argument.encode())
        return status, parse(body or "null")

    def call(self, language, action, argument=""):
        status, reply = self.post(language, action, argument)
        assert status == 200, reply
        return reply

    def stored(self, language):
        status, body = request(self.url(language))
        return meaning(parse(body)["sample"]) if status == 200 else None


def check_row(actors, row, first, second):
    """Sends a value to the first language, which passes it to the second."""
    if first == second:
        status, reply = actors.post(first, "keep", row.sample())
    else:
        argument = f'{{"to": "{type_of(second)}", "sample": {row.sample()}}}'
        status, reply = actors.post(first, "pass", argument)
    if first in row.refused or second in row.refused:
        assert status >= 400, f"it was accepted as {reply}"
        assert re.search(rf"([.'\"`/]|: ){row.field}\b", reply["message"]), reply["message"]
        assert actors.stored(first) is None
        return
    assert status == 200, reply["message"]
    assert meaning(reply) == row.after(first, second), reply
    assert actors.stored(first) == row.after(first)
    assert actors.stored(second) == row.after(first, second)


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_a_value_arrives_equal_or_is_refused_with_its_field(node, first, second):
    problems = []
    for row in ROWS:
        try:
            check_row(Actors(node), row, first, second)
        except AssertionError as error:
            problems.append(f"{row.name}: {str(error).splitlines()[0]}")
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize(("writer", "reader"), PAIRS)
def test_every_language_reads_the_current_time_of_every_other(node, writer, reader):
    actors = Actors(node)
    written = actors.call(writer, "stamp")["at"]
    read = actors.call(reader, "keep", json.dumps({"at": written}))["at"]
    lost = timestamp(written)[0] - timestamp(read)[0]
    assert 0 <= lost < 1e-6 if reader in ("elixir", "dotnet") else lost == 0


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_turn_that_only_reorders_a_map_is_stored(node, language):
    actors = Actors(node)
    for keys in ["abc", "cab", "abc", "123", "321"]:
        ranking = dict.fromkeys(keys, 1)
        actors.call(language, "keep", json.dumps({"ranking": ranking}))
        assert actors.stored(language) == {"ranking": list(ranking.items())}


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_stored_value_is_unchanged_by_a_turn_that_changes_another_field(node, language, tmp_path):
    """The states stand for those that a host in another language stored."""
    rows = [row for row in ROWS if language not in row.refused and row.field != "text"]
    cases = [(Actors(node), row) for row in rows]
    line = '{{"type": "{}", "key": "{}", "state": {{"sample": {}}}}}\n'
    lines = [line.format(type_of(language), actors.key, row.sample()) for actors, row in cases]
    (tmp_path / "states.jsonl").write_text("".join(lines), "utf-8")
    node.run("import", tmp_path / "states.jsonl")
    for actors, row in cases:
        actors.call(language, "touch")
        assert actors.stored(language) == row.after() | {"text": "touched"}, row.name


def test_the_manual_lists_every_refusal():
    def table_row(row: Row):
        names = [NAMES.get(language, language.title()) for language in row.refused]
        refusing = "all" if len(names) == len(SDK_LANGUAGES) else ", ".join(names)
        return f"| {row.name} | `{row.json}` | {refusing} |"

    section = (ROOT / "sdks/JSON.md").read_text("utf-8").split("## Refusals")[1].split("\n## ")[0]
    listed = [line for line in section.splitlines() if line.startswith("|")][2:]
    assert listed == [table_row(row) for row in ROWS if row.refused]
