"""The declarations of tools, queries, projections, logs and call history."""

import inspect
from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass, replace
from datetime import timedelta
from typing import Generic, TypeVar

from .protocol.callboard.type.v1 import type_pb2
from .times import millis

S = TypeVar("S")


@dataclass(frozen=True, slots=True)
class Tool:
    """Offers an action, a declared query or a workflow as a tool of the MCP endpoint."""

    #: The text from which a model learns when to use the tool. Default: the docstring.
    description: str = ""
    _: KW_ONLY
    #: Default: `TYPE_ACTION`, or the workflow's name.
    name: str = ""
    #: The pattern of the actor's key or the run's id, such as "{subject}" or "{claim:org}:{key}".
    #: "{key}" is the default, and stands for the text that the model supplies.
    key: str = ""

    def described_by(self, function: object) -> Tool:
        """Returns the tool with the function's docstring, unless it has a description."""
        return replace(self, description=self.description or inspect.getdoc(function) or "")

    def to_proto(self) -> type_pb2.ToolOptions:
        """Converts the options to protobuf."""
        return type_pb2.ToolOptions(name=self.name, description=self.description, key=self.key)


@dataclass(frozen=True, slots=True)
class QueryDef:
    """A declared query with options. For a query without them, its text is enough."""

    sql: str
    tool: Tool | None = None

    @staticmethod
    def of(query: QueryDef | str) -> QueryDef:
        """Returns the definition of a query that may be given as its text."""
        return QueryDef(query) if isinstance(query, str) else query

    def to_proto(self, name: str) -> type_pb2.QueryDefinition:
        """Converts the query to protobuf."""
        tool = None if self.tool is None else self.tool.to_proto()
        return type_pb2.QueryDefinition(name=name, sql=self.sql, tool=tool)


@dataclass(frozen=True, slots=True)
class CallHistory:
    """Makes the node store a record of each turn of a durable type or a workflow."""

    #: How long records are kept (default 30 days).
    max_age: timedelta | None = None
    #: If true, a record also has the argument and the reply.
    payloads: bool = False

    def to_proto(self) -> type_pb2.CallHistorySettings:
        """Converts the settings to protobuf."""
        max_age_ms = millis(self.max_age or 0)
        return type_pb2.CallHistorySettings(max_age_ms=max_age_ms, payloads=self.payloads)


@dataclass(frozen=True, slots=True)
class Source:
    """A durable type whose committed changes a projection receives."""

    #: The name of the source type.
    type: str
    #: The wire name or method name of the action that receives each `Change`. It becomes internal.
    action: str
    #: The field of the source's state that holds the receiver's key. Default: the source's key.
    key: str = ""
    #: The top-level fields that a change includes. Default: all. Changes to others are not sent.
    fields: Sequence[str] = ()
    #: If set, the projection receives every future turn of these actions and nothing else.
    source_actions: Sequence[str] = ()
    #: If true, the action receives the new state instead of a `Change`, and no deletions.
    state_only: bool = False

    def __post_init__(self) -> None:
        if isinstance(self.fields, str) or isinstance(self.source_actions, str):
            raise TypeError(f"source {self.type}: fields and source_actions must be lists of names")

    def to_proto(self) -> type_pb2.SourceDefinition:
        """Converts the source to protobuf."""
        return type_pb2.SourceDefinition(
            type=self.type,
            action=self.action,
            key=self.key,
            fields=self.fields,
            source_actions=self.source_actions,
            state_only=self.state_only,
        )


@dataclass(frozen=True, slots=True)
class LogSettings:
    """The retention and visibility of each actor's log."""

    #: The number of entries that each actor keeps. 0 means no limit.
    max_entries: int = 0
    #: How long entries are kept. None means no limit.
    max_age: timedelta | None = None
    #: If true, only actors and principals with the viewer role may read the log.
    internal: bool = False

    def to_proto(self) -> type_pb2.LogSettings:
        """Converts the settings to protobuf."""
        return type_pb2.LogSettings(
            max_entries=self.max_entries,
            max_age_ms=millis(self.max_age or 0),
            internal=self.internal,
        )


@dataclass(frozen=True, slots=True)
class ChangeSource:
    """The actor whose state changed."""

    type: str
    key: str


@dataclass(frozen=True)
class Change(Generic[S]):
    """A committed change of a source actor. The states are as stored, before any `migrate`."""

    source: ChangeSource
    #: The source's revision after the change.
    revision: int
    #: The source's action, or `$project` for an actor that existed before the projection.
    action: str
    #: None if the source is new to this projection actor.
    before: S | None = None
    #: None if the source was deleted, or now belongs to another projection actor.
    after: S | None = None
