"""Callboard for Python: durable actors, the host that runs them, and the client that calls them.

An actor is a class. Derive it from `JsonActor`, or from a `…Actor` class that was generated from a
proto. Run it with `serve`, call it through `Client`, and test it with `callboard.testing.TestKit`.
"""

from .actor import Actor, Answer, JsonActor, MaybeAwaitable, action, provide, timer
from .actorlog import LogEntry, LogOptions, LogPage
from .actortools import ActorTools, Past, Restored, Revision
from .blocking import BlockingClient
from .client import Client, Stored
from .codec import Codec, JsonCodec, ProtoCodec
from .context import Context, ReadContext
from .deadletters import (
    DeadLetter,
    DeadLetterFailure,
    DeadLetterFilter,
    DeadLetters,
    DroppedLetters,
    RetriedLetters,
)
from .declarations import CallHistory, Change, ChangeSource, LogSettings, QueryDef, Source, Tool
from .definition import (
    ActionDef,
    ActorDef,
    Channel,
    Deliver,
    Durability,
    History,
    Kind,
    Pooled,
    RetryPolicy,
    Settings,
    Timer,
    proto_action,
)
from .errors import ActorError, CallError, Code, HostError, PayloadError, Retry, UnfitError
from .health import HostHealth
from .host import Host, run, serve
from .ids import ActorId, FencingToken
from .insight import ActionActivity, Activity, Failures, HostInfo, Hosts, Timing, TypeActivity
from .jsontext import JsonNumber
from .jsonvalue import json_type
from .listing import ActorInfo, Condition, HeldCall, ListOptions, PendingCall
from .livetrace import EndedTurn, HostRef, Trace, TracedValue
from .queries import QueryOptions, SqlOptions, proto_query
from .queryrows import Page, Row
from .ref import (
    Accepted,
    ActorRef,
    Call,
    Caller,
    CallOptions,
    JsonRef,
    Sender,
    SendOptions,
    SendRef,
    StreamingCall,
)
from .saga import Progress, Saga, SagaError, SagaTurn, Step
from .schedules import Overlap, Schedule, Schedules, When
from .services import ServiceClient
from .sideeffects import Forward, Pipe
from .streams import StreamContent, StreamEvent, StreamPage, StreamRef, StreamType
from .streamwriter import StreamWriter
from .subscription import Message, Missed, Published, Subscription
from .version import VERSION as __version__
from .workflowdef import RunRef, RunStarted, RunStatus, RunUpdate, Signal, WorkflowDef
from .workflows import Limit, Received, StepOptions, Workflow, workflow
from .workflowstep import Attempt

__all__ = [
    "Accepted",
    "ActionActivity",
    "ActionDef",
    "Activity",
    "Actor",
    "ActorDef",
    "ActorError",
    "ActorId",
    "ActorInfo",
    "ActorRef",
    "ActorTools",
    "Answer",
    "Attempt",
    "BlockingClient",
    "Call",
    "CallError",
    "CallHistory",
    "CallOptions",
    "Caller",
    "Change",
    "ChangeSource",
    "Channel",
    "Client",
    "Code",
    "Codec",
    "Condition",
    "Context",
    "DeadLetter",
    "DeadLetterFailure",
    "DeadLetterFilter",
    "DeadLetters",
    "Deliver",
    "DroppedLetters",
    "Durability",
    "EndedTurn",
    "Failures",
    "FencingToken",
    "Forward",
    "HeldCall",
    "History",
    "Host",
    "HostError",
    "HostHealth",
    "HostInfo",
    "HostRef",
    "Hosts",
    "JsonActor",
    "JsonCodec",
    "JsonNumber",
    "JsonRef",
    "Kind",
    "Limit",
    "ListOptions",
    "LogEntry",
    "LogOptions",
    "LogPage",
    "LogSettings",
    "MaybeAwaitable",
    "Message",
    "Missed",
    "Overlap",
    "Page",
    "Past",
    "PayloadError",
    "PendingCall",
    "Pipe",
    "Pooled",
    "Progress",
    "ProtoCodec",
    "Published",
    "QueryDef",
    "QueryOptions",
    "ReadContext",
    "Received",
    "Restored",
    "RetriedLetters",
    "Retry",
    "RetryPolicy",
    "Revision",
    "Row",
    "RunRef",
    "RunStarted",
    "RunStatus",
    "RunUpdate",
    "Saga",
    "SagaError",
    "SagaTurn",
    "Schedule",
    "Schedules",
    "SendOptions",
    "SendRef",
    "Sender",
    "ServiceClient",
    "Settings",
    "Signal",
    "Source",
    "SqlOptions",
    "Step",
    "StepOptions",
    "Stored",
    "StreamContent",
    "StreamEvent",
    "StreamPage",
    "StreamRef",
    "StreamType",
    "StreamWriter",
    "StreamingCall",
    "Subscription",
    "Timer",
    "Timing",
    "Tool",
    "Trace",
    "TracedValue",
    "TypeActivity",
    "UnfitError",
    "When",
    "Workflow",
    "WorkflowDef",
    "__version__",
    "action",
    "json_type",
    "proto_action",
    "proto_query",
    "provide",
    "run",
    "serve",
    "timer",
    "workflow",
]
