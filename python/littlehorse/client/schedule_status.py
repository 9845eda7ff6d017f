"""The state of a schedule, and what has become of its latest starts."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date, datetime, timedelta
from typing import Self
from zoneinfo import ZoneInfo

from littlehorse._connection.admin import schedule_options_pb2, schedules
from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, Schedule
from littlehorse._connection.admin.scheduled_time import local_time
from littlehorse._connection.admin.schedules import CatchUp, Outcome, Overlap
from littlehorse._text.run_ids import run_name
from littlehorse.client.errors import InvalidRequest


@dataclass(frozen=True)
class ScheduleStart:
    """What has become of one time of a schedule."""

    time: datetime
    """The time for which it was scheduled, with the offset of the schedule's zone."""
    outcome: Outcome
    run_id: str | None
    """The id of its run, for `client.run_by_id`; a start that waits will have it. None if it gets no run."""
    reason: str
    """Why it has no run."""
    is_manual: bool
    """Whether it was requested with `run_now`."""

    @classmethod
    def from_message(cls, start: schedule_options_pb2.ScheduleStart) -> Self:
        """Converts the server's message."""
        run_id = None if schedules.is_problem(start) else run_name(start.wf_run_id)
        outcome = schedules.OUTCOMES[start.outcome]
        return cls(local_time(start.time), outcome, run_id, start.reason, start.time.is_manual)


@dataclass(frozen=True)
class ScheduleStatus:
    """A schedule at one moment. It has either `cron` or `every`."""

    cron: str | None
    every: timedelta | None
    time_zone: str
    overlap: Overlap
    catch_up: CatchUp
    is_paused: bool
    next_start: datetime | None
    """With the offset of the schedule's zone; None while it is paused, and after its last start."""
    starts: list[ScheduleStart]
    """Those that wait, the latest ten with a run and the latest ten without one; the oldest first."""
    first_date: date | None = None
    last_date: date | None = None

    @classmethod
    def from_message(cls, schedule: Schedule) -> Self:
        """Converts the server's message."""
        options = schedule.options
        return cls(
            schedule.schedule.cron_expression or None,
            timedelta(milliseconds=options.every_ms) or None,
            schedule.time_zone,
            schedules.OVERLAPS[options.overlap],
            schedules.CATCH_UPS[options.catch_up],
            options.is_paused,
            local_time(schedule.next) if schedule.HasField("next") else None,
            [ScheduleStart.from_message(start) for start in schedule.starts],
            schedules.date_of(options.first_date),
            schedules.date_of(options.last_date),
        )


def change_request(
    id: str,
    cron: str | None,
    every: timedelta | None,
    time_zone: str | ZoneInfo | None,
    overlap: str | None,
    catch_up: str | None,
) -> ChangeScheduleRequest:
    """Returns the request that sets what is not None. Raises TypeError, ValueError and InvalidRequest."""
    request = ChangeScheduleRequest(id=id)
    schedules.set_times(request, cron, every, time_zone)
    if isinstance(cron, str) and cron.lower().startswith("every "):
        raise InvalidRequest(f"{cron!r} is no cron expression: give an interval as every=timedelta(...)")
    schedules.set_policies(request, overlap, catch_up)
    return request
