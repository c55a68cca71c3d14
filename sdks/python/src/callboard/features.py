"""Checks for features that need protocol 1.1. An older node would silently ignore their fields, so
the host raises an error instead.
"""

from __future__ import annotations

from .errors import CallError, Code, HostError
from .protocol.callboard.host.v1.host_pb2 import Register, Workflow

#: The minor version that added internal actions and named timers.
MINOR_NEEDED = 1
#: The error reason of a turn that uses a feature that its node is too old to support.
TOO_OLD = "PROTOCOL_VERSION"


def check_types(register: Register, node_minor: int) -> None:
    """Raises `HostError` if there are internal actions and the node is too old to restrict them."""
    names = [
        f"{one.name}.{action.name}"
        for one in register.types
        for action in one.actions
        if action.internal
    ]
    if names and node_minor < MINOR_NEEDED:
        raise HostError(
            f"the node does not support internal actions ({', '.join(names)}), and would let any "
            "caller run them. Nothing was registered; upgrade the node"
        )


def check_workflow(workflow: Workflow, node_minor: int) -> None:
    """Raises `CallError` for timers that this node would ignore."""
    if workflow.timers and node_minor < MINOR_NEEDED:
        text = "the node does not support named timers. The turn was discarded; upgrade the node"
        raise CallError(Code.FAILED_PRECONDITION, TOO_OLD, text)
