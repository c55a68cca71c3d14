"""Converts the tagged code blocks of a page into a script that runs the commands and checks their
output and errors.

    readme_story.py PAGE STORY

A block with the verb `until TEXT` is repeated until its output contains TEXT.
"""

import re
import sys

PRELUDE = """set -euo pipefail
printed() {
  if [ "$1" != "$(cat "$output")" ]; then
    echo "the page says that this is printed:" >&2
    echo "$1" >&2
    exit 1
  fi
}
refused() {
  if [ "$1" != "$(sed -nE 's/^error: .*\\[([A-Z_]+) .*/\\1/p' "$output" | paste -sd ' ')" ]; then
    echo "the page says that this is refused with $1" >&2
    exit 1
  fi
}
repeat_until() {
  local deadline=$((SECONDS + 120))
  until bash -ec "$2" >"$output" && grep -qF -- "$1" "$output"; do
    if [ $SECONDS -ge $deadline ]; then
      echo "the page says that this prints $1: $2" >&2
      exit 1
    fi
    sleep 0.1
  done
  cat "$output"
}
output=$(mktemp)
# On failure, print the output of the last block.
trap '[ $? -eq 0 ] || cat "$output" >&2; rm -f "$output"' EXIT
"""


def blocks(text: str, story: str) -> list[tuple[str, str]]:
    """Returns (verb, block) for each directive of the story, in order."""
    found = re.findall(r"<!-- test:(\w+) ([^\n]*?) -->\n```[^\n]*\n(.*?)\n```", text, re.DOTALL)
    return [(verb, block) for owner, verb, block in found if owner == story]


def main() -> None:
    path, story = sys.argv[1:]
    with open(path, encoding="utf-8") as readme:
        steps = blocks(readme.read(), story)
    if not any(verb == "output" for verb, _ in steps):
        sys.exit(f"{path}: story {story!r} checks nothing")
    script = PRELUDE
    for verb, block in steps:
        if verb == "run":
            # Avoid a pipe and its subshell, so that a block's exports are visible to the next
            # block.
            script += f"{{\n{block}\n}} >\"$output\"\ncat \"$output\"\n"
        elif verb.startswith("refused "):
            script += f"set +e\n{{\n{block}\n}} >\"$output\" 2>&1\nset -e\n"
            script += f"refused {quoted(verb.removeprefix('refused '))}\n"
        elif verb.startswith("until "):
            script += f"repeat_until {quoted(verb.removeprefix('until '))} {quoted(block)}\n"
        elif verb == "output":
            script += f"printed {quoted(block)}\n"
        else:
            sys.exit(f"{path}: {verb!r} is no verb of story {story!r}")
    print(script)


def quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"


main()
