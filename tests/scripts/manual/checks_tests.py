"""Tests that the manual's checks detect the mistakes that they are meant to detect."""

from pathlib import Path

import pytest
from reference import settle

from . import commands, limits, links, metrics, permissions
from .markdown import prose, table
from .sources import Fault, Sources


def repository(root: Path, files: dict[str, str]) -> Sources:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, encoding="utf-8")
    return Sources(root, root / "no-binary")


def test_a_check_suggests_the_fix_and_writes_nothing(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    settle(page, "old\n", check=False)
    settle(page, "old\n", check=True)
    with pytest.raises(Fault, match="make gen"):
        settle(page, "new\n", check=True)
    assert page.read_text() == "old\n"


def test_limits_are_evaluated_and_each_needs_a_comment(tmp_path: Path) -> None:
    code = "/// One\n/// thing.\npub const A_BYTES: usize = 2 * 1_024;\n"
    page = limits.page(repository(tmp_path, {limits.PATH: code}))
    assert "| `A_BYTES` | 2,048 (2 KiB) | One thing. |" in page
    with pytest.raises(Fault, match="B has no description"):
        limits.page(repository(tmp_path, {limits.PATH: code + "pub const B: u32 = 1;\n"}))


@pytest.mark.parametrize(
    "code", ['const A: &str = "callboard_a";', 'gauge!("callboard_a").set(1.0);']
)
def test_a_metric_needs_a_description(tmp_path: Path, code: str) -> None:
    with pytest.raises(Fault, match="callboard_a has no description"):
        metrics.page(repository(tmp_path, {"server/src/a.rs": code}))


def test_an_option_needs_more_than_a_default() -> None:
    text = "Runs\n\nUsage: run\n\nOptions:\n      --fast <N>\n          {}[default: 1]\n"
    said = commands.read("run", text.format("How fast\n\n          "))
    assert said.options == [("--fast <N>", "How fast<br>[default: 1]")]
    with pytest.raises(Fault, match="--fast <N> of `run` has no description"):
        commands.read("run", text.format(""))


def test_a_method_needs_a_permission() -> None:
    with pytest.raises(Fault, match="Get names no known permission"):
        permissions.methods("service A {\n  // Gets.\n  rpc Get(M) returns (M);\n}")


def test_comments_stay_text_in_a_table() -> None:
    row = table(["a"], [[prose("<b> or * in `a|<b>`")]]).splitlines()[-1]
    assert row == r"| \<b> or \* in `a\|<b>` |"


def test_only_broken_links_are_reported(tmp_path: Path) -> None:
    files = {
        "docs/a.md": "# One, `two`\n## Same\n## Same\n```sh\n# comment [x](in-a-block)\n```\n",
        "README.md": (
            "[a](docs/a.md#one-two) [b](docs/a.md#same-1) [c](docs) [d](https://example.org/x)\n"
            "`[e](in-code)` [f](docs/a.md#comment)\n"
            "![g](docs/gone.png)\n"
            "[h](#nothing)\n"
            "[i](../outside.md)\n"
        ),
    }
    repository(tmp_path / "clone", {**files, "../outside.md": ""})
    faults = [fault.split(": ")[:2] for fault in links.broken(tmp_path / "clone", set(files))]
    assert faults == [
        ["README.md:2", "docs/a.md#comment"],
        ["README.md:3", "docs/gone.png"],
        ["README.md:4", "#nothing"],
        ["README.md:5", "../outside.md"],
    ]
