"""Reads and formats the time for which a schedule has planned a run."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse._connection.admin.schedule_options_pb2 import ScheduledTime
from littlehorse.model.service_pb2 import ScheduledTask

# The server adds it to the message of the contract (rust/lh_proto/build.rs).
_TASK_FIELD = 1163


def scheduled_time_of(task: ScheduledTask) -> ScheduledTime | None:
    """Returns the time of a task's run; None if no schedule has started that."""
    fields: Any = UnknownFieldSet(task)
    return next((ScheduledTime.FromString(it.data) for it in fields if it.field_number == _TASK_FIELD), None)


def local_time(scheduled: ScheduledTime) -> datetime:
    """Returns a time with the offset that the zone of its schedule has then."""
    return datetime.fromtimestamp(scheduled.time_ms / 1000, timezone(timedelta(seconds=scheduled.utc_offset_seconds)))


def local_text(scheduled: ScheduledTime) -> str:
    """Formats a time, e.g. `2027-03-28 09:00:00+02:00 Europe/Berlin`."""
    text = local_time(scheduled).isoformat(" ", "seconds")
    return f"{text.removesuffix('+00:00') if scheduled.time_zone == 'UTC' else text} {scheduled.time_zone}"


def origin_text(scheduled: ScheduledTime) -> str:
    """Says which schedule has started a run, and for which time."""
    how = "on request at" if scheduled.is_manual else "for"
    return f"The schedule {scheduled.schedule_id} has started it {how} {local_text(scheduled)}"
