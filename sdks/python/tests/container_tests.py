"""A container in a state keeps its behaviour from turn to turn, or is refused."""

import dataclasses
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from typing import Any

import pytest
from pydantic import BaseModel, Field, create_model, field_validator

from callboard import CallError, Context, JsonActor, action
from callboard.testing import TestKit


class _Stack(list[int]):
    """A list with methods of its own."""


def _model(kind: Any, make: Callable[[], Any]) -> Any:
    return create_model("State", held=(kind, Field(default_factory=make)))


def _dataclass(kind: Any, make: Callable[[], Any]) -> Any:
    held = ("held", kind, dataclasses.field(default_factory=make))
    return dataclasses.make_dataclass("State", [held])


def _kit(state: Any) -> TestKit[Any, Any]:
    class Holder(JsonActor[Any]):
        state_type = state

        @action
        async def ignore(self, ctx: Context[Any]) -> None:
            pass

        @action
        async def count(self, ctx: Context[Any]) -> int:
            return len(ctx.state.held)

        @action
        async def add(self, ctx: Context[Any]) -> int:
            ctx.state.held.append(1)
            return len(ctx.state.held)

    return TestKit(Holder)


_LOSING: list[tuple[Any, Callable[[], Any]]] = [
    (deque[int], lambda: deque(maxlen=3)),
    (dict[str, list[deque[int]]], lambda: {"a": [deque(maxlen=3)]}),
    (defaultdict[str, int], lambda: defaultdict(lambda: 5)),
    (dict[str, int], lambda: defaultdict(int)),
    (dict[str, int], Counter),
    (dict[str, int], OrderedDict),
    (list[int], _Stack),
]


@pytest.mark.parametrize(
    "state",
    [
        *(record(kind, make) for record in (_model, _dataclass) for kind, make in _LOSING),
        _dataclass(defaultdict[str, deque[int]], lambda: defaultdict(lambda: deque(maxlen=3))),
    ],
)
async def a_container_that_would_lose_a_property_is_refused(state: Any) -> None:
    kit = _kit(state)
    await kit.call("ignore")  # must not store the initial state without the property
    with pytest.raises(CallError, match=r"state\.held"):
        await kit.call("count")


@pytest.mark.parametrize("record", [_model, _dataclass])
async def a_factory_that_is_the_declared_type_is_kept(record: Any) -> None:
    kit = _kit(record(defaultdict[str, int], lambda: defaultdict(lambda: 0)))
    await kit.call("count")
    assert kit.state.held["new"] == 0


async def a_bound_that_a_validator_restores_is_kept() -> None:
    class Bounded(BaseModel):
        held: deque[int] = Field(default_factory=lambda: deque(maxlen=3))

        @field_validator("held")
        @classmethod
        def bound(cls, held: deque[int]) -> deque[int]:
            return deque(held, maxlen=3)

    kit = _kit(Bounded)
    assert [await kit.call("add") for _ in range(5)] == [1, 2, 3, 3, 3]
