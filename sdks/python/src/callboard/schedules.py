"""Manages schedules, which call actions at given times or intervals."""

import enum
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Protocol
from zoneinfo import ZoneInfo

from .codec import any_value, fill_payload, struct_value
from .ids import ActorId, uuid7
from .protocol.callboard.control.v1 import schedules_pb2 as pb
from .protocol.callboard.control.v1.schedules_rpc import SchedulesService
from .ref import Call
from .sideeffects import check_size, fill_target
from .times import from_millis, from_span, millis, to_millis


class Overlap(enum.IntEnum):
    """The policy for an occurrence that is due while the previous one is still running."""

    #: Skips the occurrence and counts it as missed.
    SKIP = 1
    #: Runs the occurrence after the previous one completes. If several are waiting, only one runs.
    QUEUE = 2
    #: Adds the occurrence to the actor's mailbox immediately.
    ALLOW = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class When:
    """When a schedule fires. Set exactly one of `at`, `delay`, `every`, `every_months`
    and `cron`.
    """

    #: The time at which the schedule fires once. The datetime must have a time zone.
    at: datetime | None = None
    #: How long after its creation the schedule fires once, as a timedelta or seconds.
    delay: timedelta | float | None = None
    #: The interval between occurrences, which must be at least 100 ms. It is counted from
    #: `starts_at`, or else from the schedule's creation.
    every: timedelta | float | None = None
    #: The interval in calendar months. The day of the month and the time of day come from
    #: `starts_at`, or else from the schedule's creation. In a month without that day, the schedule
    #: fires on the last day.
    every_months: int = 0
    #: A cron expression with five or six fields (seconds first), or one of @hourly, @daily,
    #: @weekly, @monthly and @yearly.
    cron: str = ""
    #: The time zone for `cron` and `every_months`, such as "Europe/Berlin". Default: UTC.
    time_zone: str | ZoneInfo = ""
    #: The maximum random delay that is added to each occurrence.
    jitter: timedelta | float = 0.0
    #: The overlap policy. Default: SKIP.
    overlap: Overlap | None = None
    #: How late an occurrence may start before it counts as missed. By default, a late occurrence
    #: still starts unless the next one is already due. The default for a one-time schedule is to
    #: fire no matter how late it is.
    catch_up: timedelta | float | None = None
    #: The earliest time at which the schedule may fire.
    starts_at: datetime | None = None
    #: The latest time at which the schedule may fire.
    ends_at: datetime | None = None
    #: The number of firings after which the schedule ends; 0 for no limit.
    max_firings: int = 0

    def spec(self) -> pb.ScheduleSpec:
        """Converts the timing to protobuf, without a target. Raises ValueError unless exactly one
        timing field is set.
        """
        flags = [self.at is not None, self.delay is not None, self.every is not None]
        if sum((*flags, bool(self.every_months), bool(self.cron))) != 1:
            raise ValueError(
                "a schedule needs exactly one of at, delay, every, every_months and cron"
            )
        spec = pb.ScheduleSpec(
            time_zone=str(self.time_zone),
            jitter_ms=millis(self.jitter),
            overlap=int(self.overlap or 0),
            catchup_window_ms=millis(self.catch_up or 0),
            starts_at_ms=to_millis(self.starts_at),
            ends_at_ms=to_millis(self.ends_at),
            max_firings=self.max_firings,
        )
        if self.at is not None:
            spec.at_ms = to_millis(self.at)
        elif self.delay is not None:
            spec.delay_ms = millis(self.delay)
        elif self.every is not None:
            spec.interval_ms = millis(self.every)
        elif self.every_months:
            spec.interval_months = self.every_months
        else:
            spec.cron = self.cron
        return spec


@dataclass(frozen=True, slots=True)
class Schedule:
    """A schedule's definition and current status."""

    name: str
    system: str
    target: ActorId
    action: str
    #: The call's argument: a JSON value, a protobuf message whose type is imported in this process,
    #: or None.
    argument: Any
    metadata: Mapping[str, str]
    when: When
    paused: bool
    #: A version number that increases with each update.
    generation: int
    #: The next due time, including jitter. None if the schedule has ended.
    next: datetime | None
    fired: int
    #: How many occurrences were missed because they were too late, were due during a pause, or
    #: overlapped the previous occurrence.
    missed: int
    #: The number of firings whose call failed.
    failed: int
    last_fired: datetime | None
    #: The error of the most recent firing, or empty if it succeeded.
    last_error: str
    created: datetime | None


class Unary(Protocol):
    """The client's function for making a unary RPC with retries."""

    async def __call__(self, rpc: Any, request: Any, timeout: float | None) -> Any: ...


class Schedules:
    """The schedules of the client's system: `client.schedules`. All methods raise `CallError`."""

    def __init__(self, unary: Unary, system: str) -> None:
        self._unary = unary
        self._system = system

    async def create(
        self,
        call: Call[Any],
        when: When,
        *,
        name: str | None = None,
        paused: bool = False,
        replace: bool = False,
    ) -> Schedule:
        """Creates a schedule. Pass the call without awaiting it, as in `ref.remind(request)`.

        A name is generated if none is given. Creating an identical schedule again has no effect.
        With `replace`, an existing schedule of that name is replaced, and a `delay` starts again.
        """
        request = pb.CreateScheduleRequest(
            system=self._system,
            name=name or uuid7(),
            spec=_spec(call, when),
            paused=paused,
            request_id=uuid7(),
            replace=replace,
        )
        response = await self._unary(SchedulesService.CREATE_SCHEDULE, request, None)
        return _schedule(response.schedule)

    async def update(
        self, name: str, call: Call[Any], when: When, *, if_generation: int = 0
    ) -> Schedule:
        """Changes a schedule's call and timing, and keeps its counters. With `if_generation`, the
        update succeeds only if the schedule still has that generation.
        """
        request = pb.UpdateScheduleRequest(
            system=self._system, name=name, spec=_spec(call, when), if_generation=if_generation
        )
        response = await self._unary(SchedulesService.UPDATE_SCHEDULE, request, None)
        return _schedule(response.schedule)

    async def get(self, name: str) -> Schedule:
        """Returns a schedule by name."""
        request = pb.GetScheduleRequest(system=self._system, name=name)
        return _schedule((await self._unary(SchedulesService.GET_SCHEDULE, request, None)).schedule)

    async def list(self, prefix: str = "") -> AsyncIterator[Schedule]:
        """Yields the schedules whose names begin with `prefix`, ordered by name."""
        request = pb.ListSchedulesRequest(system=self._system, name_prefix=prefix)
        while True:
            page = await self._unary(SchedulesService.LIST_SCHEDULES, request, None)
            for one in page.schedules:
                yield _schedule(one)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def pause(self, name: str) -> Schedule:
        """Pauses a schedule until it is resumed."""
        request = pb.PauseScheduleRequest(system=self._system, name=name)
        return _schedule(
            (await self._unary(SchedulesService.PAUSE_SCHEDULE, request, None)).schedule
        )

    async def resume(self, name: str) -> Schedule:
        """Resumes a schedule. Occurrences that were due during the pause count as missed."""
        request = pb.ResumeScheduleRequest(system=self._system, name=name)
        return _schedule(
            (await self._unary(SchedulesService.RESUME_SCHEDULE, request, None)).schedule
        )

    async def trigger(self, name: str) -> Schedule:
        """Fires a schedule immediately, in addition to its regular times, even if it is paused."""
        request = pb.TriggerScheduleRequest(system=self._system, name=name, request_id=uuid7())
        return _schedule(
            (await self._unary(SchedulesService.TRIGGER_SCHEDULE, request, None)).schedule
        )

    async def delete(self, name: str) -> None:
        """Deletes a schedule. An occurrence that was already delivered to its actor still runs."""
        request = pb.DeleteScheduleRequest(system=self._system, name=name, request_id=uuid7())
        await self._unary(SchedulesService.DELETE_SCHEDULE, request, None)

    async def preview(
        self,
        when: When,
        *,
        call: Call[Any] | None = None,
        count: int = 5,
        after: datetime | None = None,
    ) -> Sequence[datetime]:
        """Returns the times at which a schedule would fire, without creating it. The times start at
        `after`, by default the current time.
        """
        spec = when.spec() if call is None else _spec(call, when)
        request = pb.PreviewScheduleRequest(spec=spec, count=count, after_ms=to_millis(after))
        answer = await self._unary(SchedulesService.PREVIEW_SCHEDULE, request, None)
        return [time for one in answer.times_ms if (time := from_millis(one)) is not None]


def _spec(call: Call[Any], when: When) -> pb.ScheduleSpec:
    options = call.describe().options
    for option in ("timeout", "idempotency_key"):
        if option in options:
            raise ValueError(
                f"a scheduled call cannot have the option {option}, because it is a one-way call"
            )
    spec = when.spec()
    fill_target(spec.target, call.target)
    spec.action = call.action.name
    spec.metadata.update(options.get("metadata") or {})
    if call.argument is not None:
        fill_payload(spec.payload, call.action.argument, call.argument)
        check_size("argument", len(spec.payload.data))
    return spec


def _schedule(schedule: pb.Schedule) -> Schedule:
    spec = schedule.spec
    system = schedule.system or "default"
    kind = spec.WhichOneof("argument")
    return Schedule(
        name=schedule.name,
        system=system,
        target=ActorId(spec.target.type, spec.target.key, spec.target.system or system),
        action=spec.action,
        argument=struct_value(spec.json) if kind == "json" else any_value(spec.payload),
        metadata=dict(spec.metadata),
        when=_when(spec),
        paused=schedule.paused,
        generation=schedule.generation,
        next=from_millis(schedule.next_ms),
        fired=schedule.fired,
        missed=schedule.missed,
        failed=schedule.failed,
        last_fired=from_millis(schedule.last_fired_ms),
        last_error=schedule.last_error,
        created=from_millis(schedule.created_ms),
    )


def _when(spec: pb.ScheduleSpec) -> When:
    kind = spec.WhichOneof("when")
    catch_up = spec.catchup_window_ms
    return When(
        at=from_millis(spec.at_ms),
        delay=from_span(spec.delay_ms) if kind == "delay_ms" else None,
        every=from_span(spec.interval_ms) if kind == "interval_ms" else None,
        every_months=spec.interval_months,
        cron=spec.cron,
        time_zone=spec.time_zone,
        jitter=from_span(spec.jitter_ms),
        overlap=Overlap(int(spec.overlap)) if spec.overlap else None,
        catch_up=from_span(catch_up) if catch_up else None,
        starts_at=from_millis(spec.starts_at_ms),
        ends_at=from_millis(spec.ends_at_ms),
        max_firings=spec.max_firings,
    )
