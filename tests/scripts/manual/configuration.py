"""Generates the settings reference from `callboard config view` and the structs' comments."""

import json
import re

from .markdown import document, prose, table
from .sources import Fault, Sources, comment_above

INTRODUCTION = """
# Configuration

A node reads each setting from the first of these layers that sets it. An unknown key is an error.

| layer | example |
|---|---|
| a flag | `callboard serve --set node.workers=4` |
| the environment | `CALLBOARD__NODE__WORKERS=4`; a list as `a,b,c` |
| the TOML file that `--config` names | `workers = 4` under `[node]` |
| the default | listed below; a blank cell means an empty value |

`callboard config view --origin` shows each value and where it comes from.
"""


def fields(code: str, struct: str) -> dict[str, tuple[str, str]]:
    """Returns the type and description of each field of a struct, in declaration order."""
    found = re.search(rf"^pub struct {struct} \{{$.*?^\}}", code, re.MULTILINE | re.DOTALL)
    if not found:
        raise Fault(f"there is no `pub struct {struct}` in server/src")
    body = found[0]
    return {
        field[1]: (field[2], comment_above(body, field.start(), f"{struct}.{field[1]}"))
        for field in re.finditer(r"^ +pub (\w+): (.+),$", body, re.MULTILINE)
    }


def page(sources: Sources) -> str:
    code = "\n".join(sources.rust("server/src").values())
    settings = map(json.loads, sources.run("config", "view", "-o", "jsonl").splitlines())
    defaults = {setting["key"]: setting["value"] for setting in settings}
    blocks = [INTRODUCTION]
    for section, (struct, about) in fields(code, "Config").items():
        rows = []
        for name, (_, meaning) in fields(code, struct.split("::")[-1]).items():
            key = f"{section}.{name}"
            if key not in defaults:
                raise Fault(f"the binary has no setting {key}; is it older than the code?")
            default = defaults.pop(key)
            shown = "" if default in ("", []) else f"`{json.dumps(default)}`"
            rows.append((f"`{key}`", shown, prose(meaning)))
        blocks += [f"## {section}", prose(about), table(("setting", "default", "meaning"), rows)]
    if defaults:
        raise Fault(f"no field of a struct describes {', '.join(defaults)}")
    return document(*blocks)
