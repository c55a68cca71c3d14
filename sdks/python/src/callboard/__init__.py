"""Callboard for Python: durable actors, the host that runs them, and the client that calls them.

An actor is a class. Derive it from `JsonActor`, or from a `…Actor` class that was generated from a
proto. Run it with `serve`, call it through `Client`, and test it with `callboard.testing.TestKit`.
"""

from .actor import Actor, Answer, JsonActor, MaybeAwaitable, action, provide, timer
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
from .subscription import Message, Missed, Published, Subscription
from .version import VERSION as __version__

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
    "BlockingClient",
    "Call",
    "CallError",
    "CallOptions",
    "Caller",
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
    "ListOptions",
    "MaybeAwaitable",
    "Message",
    "Missed",
    "Overlap",
    "Past",
    "PayloadError",
    "PendingCall",
    "Pipe",
    "Pooled",
    "Progress",
    "ProtoCodec",
    "Published",
    "ReadContext",
    "Restored",
    "RetriedLetters",
    "Retry",
    "RetryPolicy",
    "Revision",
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
    "Step",
    "Stored",
    "StreamingCall",
    "Subscription",
    "Timer",
    "Timing",
    "Trace",
    "TracedValue",
    "TypeActivity",
    "UnfitError",
    "When",
    "__version__",
    "action",
    "json_type",
    "proto_action",
    "provide",
    "run",
    "serve",
    "timer",
]
