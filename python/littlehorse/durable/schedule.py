"""Describes the schedules that a program declares in the decorators of its tasks and workflows (07/E-3210)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import date, timedelta
from zoneinfo import ZoneInfo

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest
from littlehorse._connection.admin.schedules import (
    DEFAULT_OVERLAP,
    CatchUp,
    Overlap,
    set_dates,
    set_policies,
    set_times,
)
from littlehorse._text.keys import id_of_key

default_time_zone = ""
"""The zone of a schedule that names none; empty for the zone of the server. A Django project sets its TIME_ZONE."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """A schedule that each deployment creates or updates. Raises TypeError or ValueError for an invalid option.

        @workflow(schedules=Schedule("mornings", "0 9 * * MON-FRI", inputs={"team": "sales"}))
        async def report(team: str) -> None: ...

    Args:
        key: Identifies the schedule, as in `client.get_schedule(key)`.
        cron: Minute, hour, day of month, month and day of week, as in a crontab.
        every: The time between two starts, instead of `cron`.
        inputs: Arguments by the names of the function's parameters.
        time_zone: A name such as Europe/Berlin; by default the zone of the Django project, or else of the server.
        overlap: What a start does while the previous run is open: `wait`, `skip`, `replace` or `allow`.
        catch_up: Which starts that an outage has missed are made up for: `all`, the `latest`, or `none`.
        first_date: No run starts before this day.
        last_date: No run starts after this day.
    """

    key: str
    cron: str | None = None
    _: KW_ONLY
    every: timedelta | None = None
    inputs: Mapping[str, object] = field(default_factory=dict, repr=False, hash=False)
    time_zone: str | ZoneInfo | None = None
    overlap: Overlap = DEFAULT_OVERLAP
    catch_up: CatchUp = "all"
    first_date: date | None = None
    last_date: date | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.key, str) or (self.cron is None and self.every is None):
            raise TypeError('A schedule needs a key, and cron or every: Schedule("nightly", "0 3 * * *")')
        if not isinstance(self.inputs, Mapping):
            raise TypeError(f"The inputs of the schedule {self.key} must map the names of parameters to values")
        self.to_message()

    def to_message(self) -> ChangeScheduleRequest:
        """Returns the request that sets all options. It lacks the workflow and the inputs, and leaves a pause alone."""
        request = ChangeScheduleRequest(id=id_of_key(self.key))
        set_times(request, self.cron, self.every, self.time_zone or default_time_zone)
        set_policies(request, self.overlap, self.catch_up)
        set_dates(request, {"first_date": self.first_date, "last_date": self.last_date})
        return request


def own_schedules(given: Schedule | Iterable[Schedule]) -> tuple[Schedule, ...]:
    """Returns the option `schedules` of a decorator as a tuple. Raises TypeError for anything but schedules."""
    schedules = tuple(given) if isinstance(given, Iterable) else (given,)
    if not all(isinstance(schedule, Schedule) for schedule in schedules):
        raise TypeError(f'schedules is {given!r}: write, for example, Schedule("nightly", "0 3 * * *")')
    return schedules
