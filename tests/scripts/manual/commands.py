"""Generates the CLI reference from the `--help` output of each command."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from .markdown import document, prose, table
from .sources import Fault, Sources, described

# A section heading, followed by indented entries. Clap starts each new paragraph in the first
# column.
SECTION = re.compile(r"(Commands|Arguments|(?:[A-Z][\w ]* o|O)ptions):\n")
PARAGRAPHS = re.compile(r"\n\n(?=\S)")


@dataclass
class Help:
    about: list[str]
    usage: str
    commands: list[tuple[str, str]] = field(default_factory=list)
    options: list[tuple[str, str]] = field(default_factory=list)
    afterword: list[str] = field(default_factory=list)


def read(name: str, text: str) -> Help:
    about, found, rest = text.partition("Usage: ")
    if not found:
        raise Fault(f"`{name} --help` has no usage")
    described(about, f"`{name}`")
    usage, *paragraphs = PARAGRAPHS.split(rest.strip())
    said = Help(
        [" ".join(part.split()) for part in about.strip().split("\n\n")],
        re.sub(r"\n +", "\n", usage),
    )
    for paragraph in paragraphs:
        section = SECTION.match(paragraph)
        if not section:
            said.afterword.append(paragraph)
        elif section[1] == "Commands":
            for command in re.finditer(r"^  (\S+)(.*(?:\n   .*)*)", paragraph, re.MULTILINE):
                said.commands.append((command[1], described(command[2], f"`{name} {command[1]}`")))
        else:
            for entry in re.split(r"\n {2,6}(?=\S)", paragraph)[1:]:
                option, _, below = entry.partition("\n")
                said.options.append((option, meaning(below, f"{option} of `{name}`")))
    said.commands = [command for command in said.commands if command[0] != "help"]
    return said


def meaning(text: str, what: str) -> str:
    """Formats clap's description of an option as a table cell."""
    described(re.split(r"Possible values:|\[(?:default|env|possible values):", text)[0], what)
    parts = re.split(r"\n\s*\n|\n +(?=- \S+:|\[(?:default|env):)", text.strip())
    lines = [re.sub(r"^\[env: (\w+)=\]", r"[env: \1]", " ".join(part.split())) for part in parts]
    return "<br>".join(prose(line) for line in lines if line != "Possible values:")


def sections(
    sources: Sources, path: list[str], said: Help, common: list[tuple[str, str]]
) -> Iterator[str]:
    """Yields the Markdown blocks of a command and its subcommands, omitting `common` options."""
    name = " ".join(["callboard", *path])
    yield f"{'#' * min(len(path) + 1, 3)} {name}" if path else "# The command line"
    yield from map(prose, said.about)
    yield f"```text\n{said.usage}\n```"
    if said.commands:
        anchor = name.replace(" ", "-")
        rows = [(f"[`{word}`](#{anchor}-{word})", prose(about)) for word, about in said.commands]
        yield table(("command", "what it does"), rows)
    if not path:
        yield "Every command accepts these options, except `--version`:"
    if own := [
        (f"`{option}`", text) for option, text in said.options if (option, text) not in common
    ]:
        yield table(("argument", "meaning"), own)
    if said.afterword:
        yield "```text\n" + "\n\n".join(said.afterword) + "\n```"
    for word, _ in said.commands:
        below = read(f"{name} {word}", sources.run(*path, word, "--help"))
        yield from sections(sources, [*path, word], below, common or said.options)


def page(sources: Sources) -> str:
    return document(*sections(sources, [], read("callboard", sources.run("--help")), []))
