"""Checks that every relative link and anchor in the repository's Markdown resolves."""

import posixpath
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from urllib.parse import unquote, urlsplit

from .sources import ROOT

FENCED = re.compile(r"^ *(`{3,}|~{3,}).*?^ *\1", re.MULTILINE | re.DOTALL)
SPAN = re.compile(r"(`+)(?:(?!\n\n).)+?\1", re.DOTALL)
# [text](target), [name]: target, and the attributes of HTML.
LINK = re.compile(r'(?:\]\(\s*|^\[[^\]^\n]+\]: +|<\w[^>]*\b(?:href|src)=")([^\s)"]+)', re.MULTILINE)


def without(pattern: re.Pattern[str], text: str) -> str:
    """Removes the matches of a pattern from the text, preserving line numbers."""
    return pattern.sub(lambda found: "\n" * found[0].count("\n"), text)


def anchors(text: str) -> set[str]:
    """Returns the anchors that GitHub generates for the headings."""
    seen: Counter[str] = Counter()
    names = set()
    for heading in re.findall(r"^#{1,6} +(.*)", without(FENCED, text), re.MULTILINE):
        words = re.sub(r"\]\([^)]*\)", "", heading.strip().lower())
        name = re.sub(r"[^\w\- ]", "", words).replace(" ", "-")
        names.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return names


def broken(root: Path, files: set[str]) -> Iterator[str]:
    """Yields a message for each link whose file, directory or heading does not exist."""
    there = files | {str(folder) for file in files for folder in PurePosixPath(file).parents}
    pages = {file: (root / file).read_text("utf-8") for file in files if file.endswith(".md")}
    for page in sorted(pages):
        text = without(SPAN, without(FENCED, pages[page]))
        for link in LINK.finditer(text):
            url = urlsplit(link[1])
            if url.scheme or url.netloc:
                continue
            beside = posixpath.join(posixpath.dirname(page), unquote(url.path))
            target = posixpath.normpath(beside) if url.path else page
            line = text.count("\n", 0, link.start()) + 1
            anchor = unquote(url.fragment)
            if target not in there:
                yield f"{page}:{line}: {link[1]}: the repository has no {target}"
            elif anchor and target in pages and anchor not in anchors(pages[target]):
                yield f"{page}:{line}: {link[1]}: {target} has no such heading"


def main() -> int:
    # Files that git ignores are not valid link targets, because a fresh clone lacks them.
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.check_output(command, cwd=ROOT, encoding="utf-8").split("\0")
    faults = list(broken(ROOT, {file for file in listed if (ROOT / file).is_file()}))
    for fault in faults:
        print(f"error: {fault}", file=sys.stderr)
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
