"""Generates the metrics reference from the constants that define the metric names."""

import re

from .markdown import document, prose, table
from .sources import Fault, Sources, comment_above

CONSTANT = re.compile(r'\bconst \w+: &str =\s*"(callboard_\w+)";')
UNNAMED = re.compile(r'\b(?:counter|gauge|histogram)!\(\s*"(callboard_\w+)"')

INTRODUCTION = """
# Metrics

Each node serves its metrics at `/metrics` on the `listen.admin` port, in the text format of
Prometheus. Many metrics appear only after their first event. Names that end in `_total` are
counters; the `# TYPE` lines distinguish gauges from histograms. [Monitoring](../monitoring.md)
lists the metrics to watch.
"""


def page(sources: Sources) -> str:
    meanings: dict[str, str] = {}
    for path, code in sources.rust("server").items():
        if unnamed := UNNAMED.search(code):
            raise Fault(f"{path}: {unnamed[1]} has no description; give it a constant with one")
        for constant in CONSTANT.finditer(code):
            name = constant[1]
            meaning = comment_above(code, constant.start(), f"{path}: {name}")
            if meanings.setdefault(name, meaning) != meaning:
                raise Fault(f"{path}: {name} has another description elsewhere")
    rows = [(f"`{name}`", prose(meaning)) for name, meaning in sorted(meanings.items())]
    return document(INTRODUCTION, table(("metric", "meaning"), rows))
