"""An actor whose state is migrated from JSON to protobuf."""

from dataclasses import dataclass
from typing import Any

from google.protobuf.wrappers_pb2 import Int64Value

from callboard import Context, JsonActor, action


@dataclass
class Amount:
    """The argument of add."""

    amount: int


class ConformanceMoved(JsonActor[Int64Value], state_version=1):
    """An actor that `tests/conformance.md` specifies."""

    @staticmethod
    def migrate(state: dict[str, Any], from_version: int) -> Int64Value:
        """Converts the JSON state to a message."""
        return Int64Value(value=state["total"])

    @action()
    async def add(self, ctx: Context[Int64Value], argument: Amount) -> dict[str, int]:
        """Adds."""
        ctx.state.value += argument.amount
        return {"total": ctx.state.value}
