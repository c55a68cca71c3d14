"""Actor ids, fencing tokens and request ids."""

import os
import time
from dataclasses import dataclass
from uuid import UUID


@dataclass(frozen=True, slots=True)
class ActorId:
    """Identifies an actor by system, type and key. The parts are compared byte for byte."""

    type: str
    key: str
    system: str = "default"

    def __post_init__(self) -> None:
        if type(self.type) is type(self.key) is type(self.system) is str:
            return
        # Reject values such as None, which would otherwise address one shared actor by mistake.
        for what, name in (("type", self.type), ("key", self.key), ("system", self.system)):
            if not isinstance(name, str):
                advice = (
                    f"use str({name})"
                    if isinstance(name, int)
                    else "check where the value comes from"
                )
                raise TypeError(
                    f"the {what} of an actor must be a str, not {type(name).__name__} "
                    f"({self.type}/{self.key}); {advice}"
                )

    def __str__(self) -> str:
        return f"{self.type}/{self.key}"


@dataclass(frozen=True, slots=True, order=True)
class FencingToken:
    """A token that increases monotonically for one actor. Pass it to external systems that can
    reject stale writers.
    """

    epoch: int
    revision: int


def uuid7() -> str:
    """Generates a UUIDv7, which sorts by creation time."""
    value = (time.time_ns() // 1_000_000) << 80 | int.from_bytes(os.urandom(10), "big")
    value = value & ~(0xF << 76) | 0x7 << 76
    value = value & ~(0x3 << 62) | 0x2 << 62
    return str(UUID(int=value))
