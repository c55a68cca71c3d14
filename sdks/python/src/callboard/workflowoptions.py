"""The options and results of a workflow's operations."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Generic, TypedDict, TypeVar

from .branches import OWNER
from .definition import RetryPolicy
from .falsesignals import IS_READ
from .protocol.callboard.host.v1 import workflow_pb2 as pb
from .times import millis
from .workflowdef import Duration

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Limit:
    """A concurrency, a rate per period (default 1 s), or both. Runs share it by its key."""

    key: str
    concurrency: int = 0
    rate: int = 0
    period: Duration = 0
    #: The workflow whose limit to share. Default: the run's own workflow.
    workflow: str = ""

    def to_proto(self) -> pb.FlowLimit:
        """Converts the limit to protobuf."""
        limit = pb.FlowLimit(key=self.key, concurrency=self.concurrency, rate=self.rate)
        limit.period_ms = millis(self.period)
        limit.workflow = self.workflow
        return limit


@dataclass(frozen=True)
class Received(Generic[T]):
    """A signal that has arrived. Unlike its value, it is never None or false."""

    value: T
    #: The principal that sent the signal, such as `jwt:ada`. None if authentication is off.
    sender: str | None = field(default=None, compare=False)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Received):
            return bool((self.value,) == (other.value,))
        if isinstance(other, (str, int, float)) and (branches := OWNER.get()) is not None:
            branches.report_compared_signal()
        return NotImplemented

    def __hash__(self) -> int:
        return hash((self.value,))

    # Type checkers would accept any attribute.
    if not TYPE_CHECKING:

        def __getattribute__(self, name: str) -> object:
            found = super().__getattribute__(name)
            if found is False and name == "value":
                object.__setattr__(self, IS_READ, True)
            return found


class StepOptions(TypedDict, total=False):
    """A step's retry policy, and the timeout (default 5 min) and the limit of each attempt."""

    retry: RetryPolicy
    timeout: Duration
    limit: Limit | None
    #: The type of the result. Default: the body's return annotation, or else the value's own type.
    returns: Any
