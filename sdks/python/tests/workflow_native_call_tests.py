"""The clock, random values and files give a warning outside a step, and none inside one."""

import asyncio
import cProfile
import hashlib
import logging
import os
import random
import secrets
import tempfile
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

import pydantic
import pytest

from callboard import Workflow, codemonitor, workflow
from callboard.testing import TestNode
from real_node import warnings_of

pytestmark = pytest.mark.usefixtures("node_binary")


@dataclass
class Booking:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


class Ticket(pydantic.BaseModel):
    id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


class Event(pydantic.BaseModel):
    at: datetime = pydantic.Field(default_factory=lambda: datetime.now(UTC))


class Stamping(logging.Filter):
    def filter(self, record: logging.LogRecord) -> bool:
        return datetime.now(UTC).year < 0


LOG = logging.getLogger(__name__)
LOG.addFilter(Stamping())
CALLS: dict[str, tuple[Callable[[], object], str]] = {
    "datetime": (
        lambda: datetime.now(UTC),
        "NATIVE_CLOCK: the function calls datetime.now",
    ),
    "loop": (
        lambda: asyncio.get_running_loop().time(),
        "NATIVE_CLOCK: the function calls loop.time at workflow_native_call_tests.py",
    ),
    "time": (lambda: time.time(), "NATIVE_CLOCK"),
    "strftime": (lambda: time.strftime("%T"), "NATIVE_CLOCK: the function calls strftime"),
    "localtime": (lambda: time.localtime(), "NATIVE_CLOCK"),
    "formatted": (lambda: time.strftime("%T", time.gmtime(5)), ""),
    "default": (Booking, "NATIVE_RANDOM: the function calls uuid.uuid4"),
    "model": (lambda: Ticket(), "NATIVE_RANDOM: the function calls uuid.uuid4"),
    "model-time": (lambda: Event(), "NATIVE_CLOCK"),
    "random": (lambda: random.random(), "NATIVE_RANDOM"),
    "choice": (lambda: random.choice("ab"), "NATIVE_RANDOM"),
    "token": (lambda: secrets.token_hex(), "NATIVE_RANDOM"),
    "folder": (lambda: tempfile.TemporaryDirectory().cleanup(), "FOREIGN_WAIT"),
    "file": (lambda: Path(os.devnull).read_bytes(), "FOREIGN_WAIT"),
    "timeout": (lambda: asyncio.timeout(5), ""),
    "seeded": (lambda: random.Random(7).choice("ab"), ""),
    "derived": (lambda: uuid.uuid5(uuid.NAMESPACE_URL, "r"), ""),
    "measured": (lambda: time.perf_counter(), ""),
    "logged": (lambda: LOG.error("paid"), ""),
}


async def only_a_call_outside_a_step_gives_a_warning() -> None:
    @workflow
    async def flow(wf: Workflow, is_in_step: bool) -> None:
        call = CALLS[wf.id.removesuffix("!")][0]

        async def body() -> None:
            call()

        await (wf.step("a", body) if is_in_step else body())

    async with TestNode(flow) as node:
        for name, (_, warning) in CALLS.items():
            outside = flow.ref(node.client, name)
            await outside.run(False)
            found = await warnings_of(outside)
            assert found.startswith(warning), name
            assert bool(found) == bool(warning), found
            inside = flow.ref(node.client, f"{name}!")
            await inside.run(True)
            assert await warnings_of(inside) == ""


async def every_run_gets_its_warning_after_a_finding() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        time.time()

    async with TestNode(flow) as node:
        for number in range(102):
            run = flow.ref(node.client, str(number))
            await run.run()
        assert (await warnings_of(run)).startswith("NATIVE_CLOCK")


@pytest.mark.parametrize("calls", [1, 2 * codemonitor.CALLS_MAX])
async def a_late_call_is_noticed_under_a_profiler(calls: int) -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        for number in range(calls):
            str(number)
        time.time()

    async with TestNode(flow) as node:
        run = flow.ref(node.client, "r")
        with cProfile.Profile():
            await run.run()
        assert (await warnings_of(run)).startswith("NATIVE_CLOCK")


async def a_call_with_changing_targets_is_noticed() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        for read in (time.monotonic, asyncio.get_running_loop().time):
            read()

    async with TestNode(flow) as node:
        run = flow.ref(node.client, "r")
        await run.run()
        assert (await warnings_of(run)).startswith("NATIVE_CLOCK: the function calls loop.time")


async def a_hash_that_a_step_updates_gives_a_warning() -> None:
    @workflow
    async def flow(wf: Workflow, _: None) -> str:
        digest = hashlib.sha256()
        await wf.step("a", lambda: digest.update(b"a"))
        return digest.hexdigest()

    async with TestNode(flow) as node:
        run = flow.ref(node.client, "r")
        await run.run()
        assert (await warnings_of(run)).startswith("ARGUMENTS_CHANGED")


@pytest.mark.parametrize("is_argument", [False, True])
async def a_buffer_that_a_step_changes_gives_a_warning(is_argument: bool) -> None:
    def label(parcel: bytearray | list[int]) -> bool:
        parcel[0] = 7
        return True

    @workflow
    async def flow(wf: Workflow, _: None) -> None:
        buffer = bytearray(1)
        await (wf.step("a", label, [0]) if is_argument else wf.step("a", lambda: label(buffer)))

    async with TestNode(flow) as node:
        run = flow.ref(node.client, "r")
        await run.run()
        assert (await warnings_of(run)).startswith("ARGUMENTS_CHANGED")


async def a_step_that_lists_the_items_of_a_set_gives_a_warning() -> None:
    @workflow
    async def flow(wf: Workflow, is_sorted: bool) -> None:
        fruits = {"fig", "pear"}
        await wf.step("quote", lambda it: [*it], sorted(fruits) if is_sorted else fruits)

    async with TestNode(flow) as node:
        for is_sorted in (False, True):
            run = flow.ref(node.client, str(is_sorted))
            await run.run(is_sorted)
            assert ("ORDER_CHANGED" in await warnings_of(run)) != is_sorted
