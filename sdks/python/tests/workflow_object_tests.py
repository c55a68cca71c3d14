"""A replay compares the objects that the function has created, and no service that runs share."""

import functools
import itertools
import threading
import types
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest
from pydantic import BaseModel

from callboard import Workflow, workflow
from callboard.testing import TestNode
from real_node import warnings_of

pytestmark = pytest.mark.usefixtures("node_binary")

#: Gives each execution another value.
NUMBERS = itertools.count()


class Actions:
    __slots__ = ()

    def assign(self, *_: object) -> None: ...

    def unassign(self) -> None: ...

    def __call__(self) -> None: ...


class Membership(Actions):
    def __init__(self, user: object) -> None:
        self.user = user


class Slotted(Actions):
    __slots__ = ("_user",)

    def __init__(self, user: object) -> None:
        self._user = user


@dataclass
class Record(Actions):
    user: object


class Model(BaseModel):
    user: int

    def assign(self) -> None: ...


def _closure(value: Any) -> Callable[[], object]:
    return lambda: value is None


BODIES: dict[str, Callable[[int], Any]] = {
    "method": lambda user: Membership(user).assign,
    "private slot": lambda user: Slotted(user).assign,
    "dataclass": lambda user: Record(user).assign,
    "model": lambda user: Model(user=user).assign,
    "callable": Membership,
    "partial": lambda user: functools.partial(Membership(user).assign, 1),
    "captured": lambda user: _closure(Membership(user)),
    "captured method": lambda user: _closure(Membership(user).assign),
    "nested": lambda user: Membership({"users": [Record(user)]}).assign,
}


async def _warnings(make_body: Callable[[], Any]) -> str:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        body = make_body()
        await wf.step("a", body)
        await wf.step("u", body)

    async with TestNode(flow, always_replay=True) as node:
        run = flow.ref(node.client, "r")
        await run.run()
        return await warnings_of(run)


@pytest.mark.parametrize("name", BODIES)
async def only_an_object_with_other_data_gives_a_warning(name: str) -> None:
    found = await _warnings(lambda: BODIES[name](next(NUMBERS)))
    assert found.startswith("ARGUMENTS_CHANGED") and '"a" has captured' in found
    assert await _warnings(lambda: BODIES[name](7)) == ""


async def two_methods_of_one_object_must_act_on_the_same_data() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        membership = Membership(next(NUMBERS))
        await wf.step("a", membership.assign)
        await wf.step("u", membership.unassign)

    async with TestNode(flow, always_replay=True) as node:
        run = flow.ref(node.client, "r")
        await run.run()
        assert (await warnings_of(run)).startswith("ARGUMENTS_CHANGED")


class Mailer(Actions):
    def __init__(self) -> None:
        self.user = 0


class Report(Actions):
    def __init__(self, totals: dict[str, int]) -> None:
        self.totals = totals


class Worker(threading.Thread, Actions):
    def __init__(self, user: int) -> None:
        super().__init__()
        self.user = user


@functools.cache
def _mailer() -> Mailer:
    return Mailer()


def _restarted_mailer() -> Mailer:
    """Creates the service again, as the first execution in a new process does."""
    _mailer.cache_clear()
    return _mailer()


def _used(service: Any) -> Any:
    service.user = next(NUMBERS)
    return service


def _totals() -> dict[str, int]:
    totals: dict[str, int] = APP.totals
    totals["runs"] = next(NUMBERS)
    return totals


SERVICE = Membership(0)
APP = types.SimpleNamespace(members=Membership(0), records=Record(0), totals={})
SHARED: dict[str, Callable[[], Any]] = {
    "global": lambda: _used(SERVICE).assign,
    "attribute": lambda: _used(APP.members).assign,
    "dataclass": lambda: _used(APP.records).assign,
    "captured": lambda: _closure(_used(APP.members)),
    "inside an own object": lambda: Membership([_used(APP.members), _used(APP.records)]).assign,
    "dict inside an own object": lambda: Report(_totals()).assign,
    "created on first use": lambda: _used(_restarted_mailer()).assign,
    "subclass of a library's class": lambda: Worker(next(NUMBERS)).assign,
}


@pytest.mark.parametrize("name", SHARED)
async def a_shared_service_gives_no_warning(name: str) -> None:
    assert await _warnings(SHARED[name]) == ""


async def an_unreadable_attribute_does_not_fail_the_function() -> None:
    class Guarded(Membership):
        def __getattribute__(self, name: str) -> Any:
            if name == "user":
                raise PermissionError(name)
            return super().__getattribute__(name)

    assert await _warnings(lambda: Guarded(1).assign) == ""
