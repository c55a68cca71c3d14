"""Generates the reference of the Kubernetes resources from their definitions."""

import json
from collections.abc import Iterator
from typing import Any

from .markdown import document, prose, table
from .sources import Sources, described

INTRODUCTION = """
# Kubernetes resources

All three resources have `apiVersion: callboard.io/v1`. [Kubernetes](../kubernetes.md) explains how
to use them.
"""


def type_name(schema: dict[str, Any]) -> str:
    if "enum" in schema:
        return ", ".join(f"`{value}`" for value in schema["enum"] if value)
    if "items" in schema:
        return f"list of {type_name(schema['items'])}"
    return str(schema.get("type", "any"))


def fields(path: str, schema: dict[str, Any]) -> Iterator[list[str]]:
    if "items" in schema:
        path, schema = f"{path}[]", schema["items"]
    for name, field in schema.get("properties", {}).items():
        required = "Required. " if name in schema.get("required", []) else ""
        meaning = described(field.get("description", ""), f"{path}.{name}")
        yield [f"`{path}.{name}`", type_name(field), required + prose(meaning)]
        if name != "conditions":
            yield from fields(f"{path}.{name}", field)


def page(sources: Sources) -> str:
    operator = Sources(sources.root, sources.binary.with_name("callboard-operator"))
    blocks = [INTRODUCTION]
    for definition in json.loads(operator.run("crds", "--json")):
        schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
        rows = [row for name, part in schema["properties"].items() for row in fields(name, part)]
        blocks += [f"## {definition['spec']['names']['kind']}", schema["description"]]
        blocks.append(table(["field", "type", "meaning"], rows))
    return document(*blocks)
