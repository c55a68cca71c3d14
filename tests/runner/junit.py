"""Reads and writes JUnit XML, the one format in which all suites report their tests."""

import re
from collections.abc import Iterable
from pathlib import Path
from xml.etree import ElementTree

from .results import Case, Result, Status

# Characters that are invalid in XML. Test names and messages can contain them, and Node.js writes
# them into its reports unescaped.
_NOT_XML = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_DEFERRED = "deferred"


def read_folder(folder: Path) -> list[Case]:
    """Reads every report in a folder. A report that cannot be read counts as a failure."""
    cases: list[Case] = []
    for path in sorted(folder.glob("*.xml")):
        try:
            cases.extend(map(_case, _parse(path).iter("testcase")))
        except ElementTree.ParseError as error:
            cases.append(Case(path.name, Status.FAILED, f"the report is not valid XML: {error}"))
    return cases


def read_results(path: Path) -> list[Result]:
    """Reads a file that `write` wrote."""
    return [
        Result(suite.attrib["name"], [*map(_case, suite)], float(suite.attrib["time"]))
        for suite in _parse(path)
    ]


def write(path: Path, results: Iterable[Result]) -> None:
    root = ElementTree.Element("testsuites")
    for result in results:
        suite = ElementTree.SubElement(
            root,
            "testsuite",
            name=result.name,
            tests=str(len(result.cases)),
            failures=str(result.count(Status.FAILED)),
            skipped=str(result.count(Status.SKIPPED) + result.count(Status.DEFERRED)),
            time=f"{result.seconds:.1f}",
        )
        for case in result.cases:
            element = ElementTree.SubElement(suite, "testcase", name=case.name)
            if case.status is Status.FAILED:
                ElementTree.SubElement(element, "failure", message=case.message)
            elif case.status is not Status.PASSED:
                ElementTree.SubElement(element, "skipped", message=case.message, type=case.status)
    path.write_text(_NOT_XML.sub("?", ElementTree.tostring(root, "unicode")), encoding="utf-8")


def _parse(path: Path) -> ElementTree.Element:
    return ElementTree.fromstring(_NOT_XML.sub("?", path.read_text("utf-8", "replace")))


def _case(element: ElementTree.Element) -> Case:
    # Node gives every test the class name "test".
    parts = (element.get("classname"), element.get("name"))
    name = " ".join(part for part in parts if part and part != "test")
    for tag in ("failure", "error", "skipped"):
        if (child := element.find(tag)) is not None:
            message = (child.get("message") or child.text or "no reason given").strip()
            if tag != "skipped":
                return Case(name, Status.FAILED, message)
            is_deferred = child.get("type") == _DEFERRED
            return Case(name, Status.DEFERRED if is_deferred else Status.SKIPPED, message)
    return Case(name, Status.PASSED)
