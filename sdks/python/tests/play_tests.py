"""Tests that the test kit replays turns that the CLI recorded on a real node."""

import codecs
import contextlib
import subprocess
from pathlib import Path
from typing import Any

import pytest

from callboard import ActorError, Code, Context, JsonActor, ReadContext, action
from callboard.testing import Difference, Played, TestKit
from loop import LOOP
from real_node import callboard, served

State = dict[str, Any]
ROUND = (("sell", 5), ("price", None), ("large", None), ("refuse", None), ("leave", None))


class Till(JsonActor[State]):
    changed = False

    def initial(self) -> State:
        return {}

    @action()
    async def sell(self, ctx: Context[State], price: int) -> None:
        ctx.state = {"lines": [{"price": price + self.changed}], "key": f"{ctx.self.key}\u2028é"}
        if self.changed:  # does not count as a difference
            ctx.state = dict(reversed(ctx.state.items()))

    @action(read_only=True)
    async def price(self, ctx: ReadContext[State]) -> State:
        # This result is correct only if the turn runs on the recorded state.
        return {**ctx.state["lines"][0], "taxed": True if self.changed else 1}

    @action(read_only=True)
    async def large(self, ctx: ReadContext[State]) -> str:
        return "x" * 500

    @action()
    async def refuse(self, ctx: Context[State]) -> None:
        raise ActorError(Code.FAILED_PRECONDITION, "LOCKED" if self.changed else "CLOSED", "no")

    @action()
    async def leave(self, ctx: Context[State]) -> None:
        ctx.delete()


class Changed(Till):
    """The version that has a mistake in each action."""

    type_name = "Till"
    changed = True


@pytest.fixture(scope="module")
def recording(server: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Returns one recorded turn per action. The recording may start with any of them."""
    file = tmp_path_factory.mktemp("play") / "till.jsonl"
    limits = ("--count", str(len(ROUND)), "--rate", "1000", "--for", "10m", "--value-bytes", "200")
    command = ("--server", server, "trace", "Till", "--record", str(file), *limits)

    async def record() -> None:
        async with served(server, Till) as client:
            with callboard(*command, stdout=subprocess.DEVNULL) as recorder:
                while recorder.poll() is None:
                    for name, argument in ROUND:
                        with contextlib.suppress(ActorError):
                            await client.call("Till", "t/1", name, argument)
                assert recorder.returncode == 0

    LOOP.run_until_complete(record())
    return file


@pytest.fixture
def lines(recording: Path) -> list[bytes]:
    return recording.read_bytes().splitlines()


def edited(folder: Path, text: bytes) -> Path:
    (folder / "edited.jsonl").write_bytes(text)
    return folder / "edited.jsonl"


async def a_replay_of_unchanged_code_matches_and_does_not_affect_the_kit(recording: Path) -> None:
    kit = TestKit(Till, "mine")
    await kit.call("sell", 9)
    now = kit.clock.now()
    assert await kit.play(recording) == Played(4, 1, [], None)
    assert (kit.state["lines"], kit.revision, kit.clock.now()) == ([{"price": 9}], 1, now)


async def all_differences_are_reported_by_line_and_path(
    recording: Path, lines: list[bytes]
) -> None:
    def at(name: str) -> tuple[int, str, str]:
        (line,) = (n for n, one in enumerate(lines, 1) if f'"action":"{name}"'.encode() in one)
        return line, "t/1", name

    expected = [
        Difference(*at("sell"), "state", ".lines[0].price", "5", "6"),
        Difference(*at("price"), "reply", ".taxed", "1", "true"),
        Difference(*at("refuse"), "error", "", "CLOSED: no", "LOCKED: no"),
    ]
    played = await TestKit(Changed).play(recording)
    assert played.differences == sorted(expected, key=lambda one: one.line)


async def a_recording_tolerates_editor_changes_and_reports_a_truncated_line(
    lines: list[bytes], tmp_path: Path
) -> None:
    text = codecs.BOM_UTF8 + b"\r\n\r\n".join(lines) + '\r\n{"key":"é'.encode()[:-1]
    assert await TestKit(Till).play(edited(tmp_path, text)) == Played(4, 1, [], 10)


async def a_turn_whose_host_was_lost_is_not_played(lines: list[bytes], tmp_path: Path) -> None:
    text = b"\n".join(lines).replace(b'"CLOSED"', b'"HOST_LOST"')
    assert await TestKit(Till).play(edited(tmp_path, text)) == Played(3, 2, [], None)


async def a_file_that_is_not_a_recording_of_the_type_is_rejected(
    lines: list[bytes], tmp_path: Path
) -> None:
    for text, why in (
        (b"\n".join([lines[0], b"{", lines[1]]), r"line 2 of .*edited\.jsonl is not a turn"),
        (lines[0] + b'\n{"kind":"Actor"}', 'line 2 of .* not a "Turn"'),
        (lines[0].replace(b'"Till"', b'"Other"'), "has no turn of Till"),
        (b"", "has no turn of Till"),
    ):
        with pytest.raises(ValueError, match=why):
            await TestKit(Till).play(edited(tmp_path, text))
