"""Checks for features that need protocol 1.1 to 1.4. An older node would silently ignore their
fields, so the host raises an error instead.
"""

from typing import Any

from google.protobuf import descriptor_pool

from .errors import CallError, Code, HostError
from .protocol.callboard.host.v1.host_pb2 import Register, Workflow
from .protocol.callboard.options.v1 import options_pb2
from .protocol.callboard.type.v1.type_pb2 import ActorTypeDefinition

#: The minor version that added internal actions and named timers.
MINOR_NEEDED = 1
#: The minor version that added indexes, queries, projections and logs.
QUERIES_MINOR = 2
#: The minor version that added workflows.
WORKFLOWS_MINOR = 3
#: The minor version that added resumable streams and call history.
STREAMS_MINOR = 4
#: The minor version that added steps that outlive their turn.
ATTEMPTS_MINOR = 5
#: The error reason of a turn that uses a feature that its node is too old to support.
TOO_OLD = "PROTOCOL_VERSION"


def check_types(register: Register, node_minor: int) -> None:
    """Raises `HostError` if the types declare something that this node would ignore."""
    if node_minor < STREAMS_MINOR:
        names = [one.name for one in register.types if _streams_or_records(one)]
        if names:
            raise HostError(
                "the node does not support resumable streams or call history "
                f"({', '.join(names)}). Nothing was registered; upgrade the node"
            )
    names = [one.name for one in register.types if one.HasField("workflow")]
    if names and node_minor < WORKFLOWS_MINOR:
        raise HostError(
            f"the node does not support workflows ({', '.join(names)}). Nothing was registered; "
            "upgrade the node"
        )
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
    if node_minor < QUERIES_MINOR:
        names = [one.name for one in register.types if _declares(one) or _service_declares(one)]
        if names:
            raise HostError(
                "the node does not support indexes, queries, projections or logs "
                f"({', '.join(names)}). Nothing was registered; upgrade the node"
            )


def _declares(definition: Any) -> bool:
    """Checks an `ActorTypeDefinition` or `ActorOptions`, which use the same field names."""
    names = ("indexes", "queries", "sources", "log")
    return any(field.name in names for field, _ in definition.ListFields())


def _streams_or_records(definition: ActorTypeDefinition) -> bool:
    if definition.HasField("stream") or definition.HasField("call_history"):
        return True
    service = _service(definition)
    return service is not None and _actor_options(service).HasField("call_history")


def _service(definition: ActorTypeDefinition) -> Any:
    try:
        return descriptor_pool.Default().FindServiceByName(definition.service)
    except KeyError:
        return None


def _actor_options(service: Any) -> Any:
    return service.GetOptions().Extensions[options_pb2.DESCRIPTOR.extensions_by_name["actor"]]


def _service_declares(definition: ActorTypeDefinition) -> bool:
    service = _service(definition)
    if service is None:
        return False
    actions = {action.name for action in definition.actions}
    has_queries = any(method.name not in actions for method in service.methods)
    return has_queries or _declares(_actor_options(service))


def check_workflow(workflow: Workflow, node_minor: int) -> None:
    """Raises `CallError` for timers and log entries that this node would ignore."""
    if node_minor < MINOR_NEEDED and workflow.timers:
        text = "the node does not support named timers. The turn was discarded; upgrade the node"
        raise CallError(Code.FAILED_PRECONDITION, TOO_OLD, text)
    if node_minor < QUERIES_MINOR and workflow.log:
        text = "the node does not support logs. The turn was discarded; upgrade the node"
        raise CallError(Code.FAILED_PRECONDITION, TOO_OLD, text)
