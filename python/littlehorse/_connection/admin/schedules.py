"""Describes schedules, and starts a run of one now, for the clients, `lh` and the web process."""

from __future__ import annotations

import time
from collections.abc import Mapping
from datetime import date, datetime, timedelta
from typing import Literal, get_args
from zoneinfo import ZoneInfo

import grpc

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, Schedule
from littlehorse._connection.admin.schedule_options_pb2 import ScheduledTime, ScheduleOptions, ScheduleStart
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._text.keys import id_of_key
from littlehorse.model import ScheduledWfRunId, WfRunId

Overlap = Literal["allow", "skip", "wait", "replace"]
CatchUp = Literal["all", "latest", "none"]
Outcome = Literal["started", "waiting", "skipped", "missed", "failed"]
# In the order of their numbers.
OVERLAPS: tuple[Overlap, ...] = get_args(Overlap)
CATCH_UPS: tuple[CatchUp, ...] = get_args(CatchUp)
OUTCOMES: tuple[Outcome, ...] = get_args(Outcome)
DEFAULT_OVERLAP: Overlap = "wait"
"""It loses no start, and no two runs do the same work at once. The contract's own default is `allow`."""
DATE_OPTIONS = ("first_date", "last_date")

_DECISION_SECONDS = 10.0
"""Maximum wait for the outcome of a start. It takes a few messages between shards."""
_UNITS = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000))


def timing_text(schedule: Schedule) -> str:
    """Returns the cron expression, or the exact interval, e.g. `every 1 h 30 min`."""
    rest, parts = schedule.options.every_ms, []
    for unit, size in _UNITS:
        count, rest = (rest / size, 0) if unit == "s" else divmod(rest, size)
        parts += [f"{count:g} {unit}"] if count else []
    return f"every {' '.join(parts)}" if parts else schedule.schedule.cron_expression


def idle_state(schedule: Schedule) -> str:
    """Returns why a schedule has no next start: `paused`, or `ended` after its last date; nothing if it has one."""
    if schedule.next_ms:
        return ""
    return "paused" if schedule.options.is_paused else "ended" if schedule.options.last_date else ""


def declaration_note(schedule: Schedule) -> str:
    """Says that a change will not last, if code declares the schedule."""
    if not schedule.declared_by:
        return ""
    return f"The code in {schedule.declared_by} declares this schedule, so the next deployment undoes a change."


def is_problem(start: ScheduleStart) -> bool:
    """Returns whether a start has no run and will get none."""
    return start.outcome not in (ScheduleStart.STARTED, ScheduleStart.WAITING)


def set_times(
    request: ChangeScheduleRequest, cron: str | None, every: timedelta | None, time_zone: str | ZoneInfo | None
) -> None:
    """Sets the options that are not None. Raises TypeError or ValueError."""
    if cron is not None and every is not None:
        raise ValueError("A schedule has either cron or every, not both")
    if not isinstance(cron, str | None):
        raise TypeError(f"cron must be a string, not {cron!r}. Give an interval as every=timedelta(...)")
    if not isinstance(every, timedelta | None):
        raise TypeError(f"every must be a timedelta, not {every!r}")
    if isinstance(time_zone, ZoneInfo) and time_zone.key:
        time_zone = time_zone.key
    if not isinstance(time_zone, str | None):
        raise TypeError(f"time_zone must be a name such as 'Europe/Berlin', not {time_zone!r}")
    every_ms = None if every is None else every // timedelta(milliseconds=1)
    request.MergeFrom(ChangeScheduleRequest(cron=cron, every_ms=every_ms, time_zone=time_zone))


def set_policies(request: ChangeScheduleRequest, overlap: str | None, catch_up: str | None) -> None:
    """Sets the policies that are not None. Raises ValueError for an unknown policy."""
    for name, value, known in (("overlap", overlap, OVERLAPS), ("catch_up", catch_up, CATCH_UPS)):
        if value is not None and value not in known:
            raise ValueError(f"{name} must be one of {', '.join(known)}, not {value!r}")
    if overlap is not None:
        request.overlap = getattr(ScheduleOptions, overlap.upper())
    if catch_up is not None:
        request.catch_up = getattr(ScheduleOptions, catch_up.upper())


def set_dates(request: ChangeScheduleRequest, dates: Mapping[str, date | None]) -> None:
    """Sets `first_date` and `last_date`, if they are among the keys. None removes a date. Raises TypeError."""
    for name, day in dates.items():
        if isinstance(day, datetime) or not isinstance(day, date | None):
            raise TypeError(f"{name} must be a date without a time, such as date(2027, 1, 31), not {day!r}")
        setattr(request, name, 0 if day is None else day.year * 10_000 + day.month * 100 + day.day)


def date_of(number: int) -> date | None:
    """Converts the first or the last date of a schedule from the number YYYYMMDD; 0 means that there is none."""
    return date(number // 10_000, number // 100 % 100, number % 100) if number else None


def find_schedule_id(call: Call, key: str, new_id: str) -> str:
    """Returns the id of the schedule that a key names, and `new_id` if there is none (07/E-1711).

    The Python client converts a key such as `daily_report` to an id, whereas all other callers store the text itself.
    """
    ids = list(dict.fromkeys([new_id, key, id_of_key(key)])) if key and key.isprintable() else []
    absent = PERMISSION_DENIED, grpc.StatusCode.INVALID_ARGUMENT
    stored = (it for it in ids if find(call, RPC.GetScheduledWfRun, ScheduledWfRunId(id=it), *absent))
    return next(stored, new_id) if len(ids) > 1 else new_id


def start_now(call: Call, schedule_id: str, run_id: str) -> ScheduleStart:
    """Has a schedule start a run; returns once that exists, or it is known why not. Raises grpc.RpcError."""
    schedule: Schedule = call(RPC.GetSchedule, ScheduledWfRunId(id=schedule_id))
    start = ScheduleStart(wf_run_id={"id": run_id}, time={"schedule_id": schedule_id, "is_manual": True})
    if schedule.schedule.HasField("parent_wf_run_id"):
        start.wf_run_id.parent_wf_run_id.CopyFrom(schedule.schedule.parent_wf_run_id)
    # A repeated request must be recognised here, by its run: the schedule remembers only its latest starts, and might
    # cancel a run to make room for the repetition (07/E-1708).
    if earlier := _scheduled_time(call, start.wf_run_id):
        if earlier.schedule_id == schedule_id:
            start.time.CopyFrom(earlier)
        else:
            start.outcome = ScheduleStart.FAILED
            start.reason = f"the id {run_id} belongs to a run that this schedule has not started"
            start.time.time_ms = round(time.time() * 1000)
        return start
    schedule = call(RPC.ChangeSchedule, ChangeScheduleRequest(id=schedule_id, run_id=run_id))
    deadline, pause = time.monotonic() + _DECISION_SECONDS, 0.005
    while True:
        start = next((it for it in schedule.starts if it.wf_run_id.id == run_id), start)
        if start.reason or time.monotonic() > deadline:
            return start
        if found := _time_of_run(call, start):
            start.time.CopyFrom(found)  # the schedule may have recorded the start only after it was read
            return start
        time.sleep(pause := min(2 * pause, 0.5))
        schedule = call(RPC.GetSchedule, schedule.schedule.id)


def _time_of_run(call: Call, start: ScheduleStart) -> ScheduledTime | None:
    """Returns the time of the start's run, if that exists. Somebody else may have taken its id meanwhile."""
    found = _scheduled_time(call, start.wf_run_id) if start.outcome == ScheduleStart.STARTED else None
    return found if found is not None and found.schedule_id == start.time.schedule_id else None


def _scheduled_time(call: Call, id: WfRunId) -> ScheduledTime | None:
    """Returns None if there is no such run, and an empty message if no schedule has started it."""
    history = find(call, RPC.GetWfRun, id) and find(call, RPC.GetWfRunHistory, id)
    return history.scheduled if history else None
