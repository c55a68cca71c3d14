"""Reads and validates the suite manifest, tests/suites.toml."""

import re
import tomllib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

GROUPS = ("verify", "core", "heavy")
NEEDS = ("root", "exclusive", "namespaces", "micromamba")

_SETUP_KEYS = {"command", "expected_seconds", "timeout_seconds"}
_SUITE_KEYS = _SETUP_KEYS | {"group", "description", "inputs"}
_OPTIONAL_KEYS = {"setup", "locks", "needs"}


class ManifestError(Exception):
    """The manifest is invalid, or has no suite of the requested name."""


@dataclass(frozen=True)
class Job:
    """A suite, or a setup step. Setup steps have the group "setup" and report no tests."""

    name: str
    group: str
    commands: tuple[str, ...]
    expected_seconds: float
    timeout_seconds: float
    description: str = ""
    inputs: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    packages: tuple[str, ...] = ()
    setup: tuple[str, ...] = ()
    locks: tuple[str, ...] = ()
    # The manifest's Rust test filters as text, if the job runs Rust tests. They determine which
    # tests the job runs, so they are part of its input hash.
    rust_filters: str = ""

    @property
    def is_setup(self) -> bool:
        return self.group == "setup"


@dataclass(frozen=True)
class Manifest:
    """The setup steps, suites and Rust test filters, each in the order of the file."""

    setups: Mapping[str, Job]
    suites: Mapping[str, Job]
    rust_filters: Mapping[str, tuple[str, ...]]
    calibration_seconds: float

    def group(self, group: str) -> list[Job]:
        return [suite for suite in self.suites.values() if suite.group == group]

    def named(self, names: Iterable[str]) -> list[Job]:
        """Looks up suites by name. Names can be separated by commas or spaces.

        A name that is not a suite selects all suites that start with it and an underscore.
        """
        found: dict[str, Job] = {}
        for name in " ".join(names).replace(",", " ").split():
            family = [it for it in self.suites if it.startswith(f"{name}_")]
            if name not in self.suites and not family:
                known = ", ".join(self.suites)
                raise ManifestError(f'there is no suite "{name}". The suites are: {known}')
            found |= {it: self.suites[it] for it in ([name] if name in self.suites else family)}
        return list(found.values())


def parse(text: str) -> Manifest:
    """Parses the manifest. Unknown keys are errors, because a typo would disable a rule."""
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ManifestError(f"the manifest is not valid TOML: {error}") from error
    optional = {"inputs", "setup", "rust_filters"}
    _check_keys("the manifest", document, {"calibration_seconds", "suites"}, optional)

    setups: dict[str, Job] = {}
    for name, table in document.get("setup", {}).items():
        _check_keys(f'setup step "{name}"', table, _SETUP_KEYS, _OPTIONAL_KEYS)
        # A step may only depend on earlier ones, which rules out cycles.
        setups[name] = _job(name, {**table, "group": "setup"}, {}, setups)

    suites: dict[str, Job] = {}
    for name, table in document["suites"].items():
        _check_keys(f'suite "{name}"', table, _SUITE_KEYS, _OPTIONAL_KEYS | {"packages"})
        if name in setups:
            raise ManifestError(f'"{name}" names both a suite and a setup step')
        suites[name] = _job(name, table, document.get("inputs", {}), setups)
        _check_suite(suites[name])

    filters = {name: tuple(globs) for name, globs in document.get("rust_filters", {}).items()}
    commands = "\n".join(command for suite in suites.values() for command in suite.commands)
    for name, suite in suites.items():
        if any("cargo_tests" in command for command in suite.commands):
            suites[name] = replace(suite, rust_filters=repr(filters))
    for name in filters:
        if not re.search(rf"\bcargo_tests {name}$", commands, re.MULTILINE):
            raise ManifestError(
                f'no suite runs the Rust filter "{name}"; add the command `cargo_tests {name}`'
            )
    return Manifest(setups, suites, filters, document["calibration_seconds"])


def _check_keys(
    what: str, table: Mapping[str, Any], required: set[str], optional: set[str]
) -> None:
    if missing := required - table.keys():
        raise ManifestError(f"{what} lacks {', '.join(sorted(missing))}")
    if unknown := table.keys() - required - optional:
        raise ManifestError(f"{what} has unknown keys: {', '.join(sorted(unknown))}")


def _job(
    name: str,
    table: Mapping[str, Any],
    input_sets: Mapping[str, list[str]],
    setups: Mapping[str, Job],
) -> Job:
    for step in table.get("setup", ()):
        if step not in setups:
            raise ManifestError(f'"{name}" uses the setup step "{step}", which is not defined')
    inputs: list[str] = []
    for path in table.get("inputs", ()):
        if not path.startswith("@"):
            inputs.append(path)
        elif path[1:] in input_sets:
            inputs.extend(input_sets[path[1:]])
        else:
            raise ManifestError(f'"{name}" uses the input set "{path}", which is not defined')
    command = table["command"]
    return Job(
        name=name,
        group=table["group"],
        commands=(command,) if isinstance(command, str) else tuple(command),
        expected_seconds=table["expected_seconds"],
        timeout_seconds=table["timeout_seconds"],
        description=table.get("description", ""),
        inputs=tuple(dict.fromkeys(inputs)),
        needs=tuple(table.get("needs", ())),
        packages=tuple(table.get("packages", ())),
        setup=tuple(table.get("setup", ())),
        locks=tuple(table.get("locks", ())),
    )


def _check_suite(suite: Job) -> None:
    what = f'suite "{suite.name}"'
    if suite.group not in GROUPS:
        raise ManifestError(f'{what} has the group "{suite.group}"; use {", ".join(GROUPS)}')
    if unknown := set(suite.needs) - set(NEEDS):
        raise ManifestError(f'{what} needs "{min(unknown)}"; the needs are {", ".join(NEEDS)}')
    if not suite.commands or not suite.inputs:
        raise ManifestError(f"{what} must have at least one command and one input path")
    if suite.timeout_seconds <= suite.expected_seconds:
        raise ManifestError(f"{what} must have a timeout above its expected time")
    if suite.group != "heavy" and (suite.packages or set(suite.needs) - {"exclusive"}):
        raise ManifestError(f"{what} needs privileges or system packages, so it must be heavy")
