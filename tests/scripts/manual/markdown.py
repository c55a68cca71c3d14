"""Converts source comments to Markdown."""

import re
from collections.abc import Iterable, Sequence


def prose(text: str) -> str:
    """Escapes Markdown syntax in a comment, except for code spans."""
    # Strip rustdoc links, which do not resolve in the manual.
    parts = re.split(r"(`[^`]*`)", re.sub(r"\[(`[^`]*`)\](\([\w:]+\))?", r"\1", text))
    for index in range(0, len(parts), 2):
        plain = re.sub(r"[*<\\]|(?<=\])\(", r"\\\g<0>", parts[index])
        parts[index] = re.sub(r"\bdocs/([\w-]+\.md)", r"[\1](../\1)", plain)
    return "".join(parts)


def table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"

    return "\n".join([line(columns), "|" + "---|" * len(columns), *map(line, rows)])


def document(*blocks: str) -> str:
    return "\n\n".join(block.strip("\n") for block in blocks if block) + "\n"
