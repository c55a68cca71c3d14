"""Generates the permissions reference from each RPC's `permission` option."""

import re

from .markdown import document, prose, table
from .sources import Fault, Sources, comment_above

# Must match `Role::has` in server/types/src/access/rule.rs.
ROLES = {
    "NONE": "everybody",
    "CALL": "`caller`, `operator`, `admin`",
    "PUBLISH": "`publisher`, `caller`, `operator`, `admin`",
    "SUBSCRIBE": "`subscriber`, `caller`, `operator`, `admin`",
    "SCHEDULE": "`scheduler`, `caller`, `operator`, `admin`",
    "HOST": "`host`, `admin`",
    "VIEW": "`viewer`, `operator`, `admin`",
    "OPERATE": "`operator`, `admin`",
    "ADMIN": "`admin`",
}

SERVICE = re.compile(r"^service (\w+) \{$.*?^\}", re.MULTILINE | re.DOTALL)
METHOD = re.compile(r"\brpc (\w+)\([^{;]*(?:;|\{[^}]*\})")

INTRODUCTION = """
# Permissions

With `access.required`, each method requires a permission. Rules grant roles for some or all
systems, types, keys and actions: see [Security](../security/access-rules.md). Methods of
[your own services](../api.md) need `call`. Reflection needs any role, and gRPC health needs none.
"""


def methods(service: str) -> list[tuple[str, str, str]]:
    rows = []
    for method in METHOD.finditer(service):
        needs = re.search(r"\.permission\) = PERMISSION_(\w+)", method[0])
        if not needs or needs[1] not in ROLES:
            raise Fault(f"{method[1]} names no known permission")
        meaning = comment_above(service, method.start(), method[1], "//")
        rows.append((f"`{method[1]}`", f"`{needs[1].lower()}`", prose(meaning)))
    return rows


def page(sources: Sources) -> str:
    options = sources.read("proto/callboard/options/v1/permission.proto")
    rows = []
    for value in re.finditer(r"PERMISSION_(\w+) = [1-9]", options):
        if value[1] not in ROLES:
            raise Fault(f"tests/scripts/manual/permissions.py does not say who has {value[1]}")
        meaning = comment_above(options, value.start(), value[1], "//")
        rows.append((f"`{value[1].lower()}`", ROLES[value[1]], prose(meaning)))
    blocks = [INTRODUCTION, table(("permission", "roles", "meaning"), rows)]
    for path in sorted((sources.root / "proto/callboard").rglob("*.proto")):
        text = path.read_text(encoding="utf-8")
        package = text.split("\npackage ")[1].split(";")[0]
        # Peer services use a separate port, which is protected by the cluster secret instead of
        # access rules.
        if package.startswith("callboard.peer."):
            continue
        for service in SERVICE.finditer(text):
            blocks += [
                f"## {package}.{service[1]}",
                prose(comment_above(text, service.start(), service[1], "//")),
                table(("method", "needs", "what it does"), methods(service[0])),
            ]
    return document(*blocks)
