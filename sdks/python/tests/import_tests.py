"""Checks that the package has no import cycles."""

import ast
import graphlib
import importlib.util
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[1] / "src"


def _import_graph(source: Path) -> dict[str, set[str]]:
    """Maps each module to its imports, including those in functions and under TYPE_CHECKING."""
    files = {
        ".".join(path.relative_to(source).with_suffix("").parts).removesuffix(".__init__"): path
        for path in source.glob("callboard/**/*.py")
    }
    graph: dict[str, set[str]] = {module: set() for module in files}
    for module, path in files.items():
        package = ".".join(path.relative_to(source).parent.parts)
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                graph[module].update(alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
                names = (f"{base}.{alias.name}" for alias in node.names)
                graph[module].update(name if name in files else base for name in names)
    return graph


def the_package_has_no_import_cycle() -> None:
    graph = _import_graph(SOURCE)
    assert "callboard.runningturn" in graph["callboard.executor"]
    graphlib.TopologicalSorter(graph).prepare()  # raises CycleError, which lists the cycle


def a_cycle_through_deferred_imports_is_found(tmp_path: Path) -> None:
    package = tmp_path / "callboard"
    package.mkdir()
    (package / "a.py").write_text("if TYPE_CHECKING:\n    from .b import B\n")
    (package / "b.py").write_text("def f():\n    from . import a\n")
    with pytest.raises(graphlib.CycleError):
        graphlib.TopologicalSorter(_import_graph(tmp_path)).prepare()
