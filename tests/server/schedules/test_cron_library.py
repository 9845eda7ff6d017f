"""Schedules equal those of the library cronsim, for generated expressions, zones and outages (07/SC-4, SC-5, SC-9)."""

import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import islice, takewhile
from random import Random
from typing import Any
from zoneinfo import ZoneInfo

import grpc
import pytest
from cronsim import CronSim, CronSimError

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, ListSchedulesRequest, Schedule
from littlehorse._connection.admin.client import AdminClient
from littlehorse._connection.admin.schedule_options_pb2 import ScheduleOptions, ScheduleStart
from littlehorse.client import Client, InvalidRequest
from littlehorse.config import LHConfig
from littlehorse.model import LittleHorseStub, ScheduleWfRequest
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.faults.soak.calls import CHANNEL_OPTIONS
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

Call = Callable[[str, Any], Any]

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
# Moments in the past, on which recent releases of the IANA database agree, with zones whose clocks change then.
EUROPE = ("Europe/Berlin", "Europe/London", "Atlantic/Azores", "Antarctica/Troll", "Europe/Athens")
AMERICA = ("America/New_York", "America/St_Johns", "America/Havana", "America/Chicago")
PACIFIC = ("Australia/Lord_Howe", "Australia/Sydney", "Australia/Adelaide")
FIXED = ("UTC", "Asia/Kathmandu", "Pacific/Kiritimati", "Pacific/Pago_Pago")
MOMENTS = {
    "2024-03-31T01:00Z": EUROPE,
    "2024-10-27T01:00Z": EUROPE,
    "2024-03-10T07:00Z": AMERICA,
    "2024-11-03T06:00Z": AMERICA,
    "2024-10-05T16:00Z": PACIFIC,
    "2024-04-06T15:00Z": PACIFIC,
    "2024-09-08T04:00Z": ("America/Santiago",),
    "2024-04-07T03:00Z": ("America/Santiago",),
    "2024-02-29T12:00Z": FIXED + EUROPE,
    "2023-12-31T23:00Z": FIXED + AMERICA,
}
MONTHS = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
WEEKDAYS = ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")


@contextmanager
def admin_calls(server: ServerProcess) -> Iterator[Call]:
    """Returns a function that calls administrative RPCs, also after a restart or a refusal for overload."""
    with grpc.insecure_channel(server.address, CHANNEL_OPTIONS) as channel:

        def attempt(rpc: str, request: Any) -> list[Any]:
            try:
                return [AdminClient(channel).call(rpc, request, DEADLINE_SECONDS)]
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED):
                    raise
                return []

        yield lambda rpc, request: eventually(lambda: attempt(rpc, request), "the server answers")[0]


def field(random: Random, low: int, high: int, star: float, near: int, names: tuple[str, ...] = ()) -> str:
    """Generates a field, which is `*` with some probability, and often has values close to `near`."""

    def part() -> str:
        first = (
            min(max(near + random.randint(-1, 1), low), high) if random.random() < 0.6 else random.randint(low, high)
        )
        last = random.randint(first, high)
        one, other = (names[it - low] if names and random.random() < 0.3 else it for it in (first, last))
        step = random.randint(1, last - first + 1)
        return random.choice(
            [f"{one}", f"{one}", f"{one}-{other}", f"{one}-{other}/{step}", f"{one}/{step}", f"*/{step}"]
        )

    return "*" if random.random() < star else ",".join(part() for _ in range(random.choice([1, 1, 1, 2, 3])))


def with_relative_day(random: Random, text: str, days: list[str]) -> str:
    """Sometimes replaces or extends a day field with one of these days, or spells it as `*/1`."""
    day = random.choice(days)
    return random.choices([text, day, f"{text},{day}", "*/1"], [17, 1, 1, 1])[0]


def expression(random: Random, local: datetime) -> str:
    """Generates an expression that often matches times close to this one."""
    weekday = local.isoweekday() % 7
    weekdays = field(random, 0, 6, 0.7, weekday, WEEKDAYS) if random.random() < 0.95 else "5-7"
    fields = (
        field(random, 0, 59, 0.05, random.choice([0, 30])),
        field(random, 0, 23, 0.15, local.hour),
        with_relative_day(random, field(random, 1, 31, 0.7, local.day), ["L", "LW"]),
        field(random, 1, 12, 0.8, local.month, MONTHS),
        with_relative_day(random, weekdays, [f"{weekday}L", f"{WEEKDAYS[weekday]}#{random.randint(1, 4)}"]),
    )
    return " ".join(fields)


def library_times(cron: str, zone: str, after_ms: int) -> Iterator[int]:
    """Yields the library's times. The day fields are passed as they are.

    When clocks change, it makes no exception for a minute or an hour that begins with a star, so `0 */12 * * *` would
    lose a start. For us, that holds only if the hour is `*` or `*/1`, so other stars are passed as ranges.
    """
    minute, hour, day, month, weekday = cron.split()
    is_every_hour = hour in ("*", "*/1")
    if not is_every_hour:
        minute, hour = minute.replace("*", "0-59"), hour.replace("*", "0-23")
    # It begins earlier, because the library does not know that a repeated hour has occurred before.
    begin = datetime.fromtimestamp(after_ms // 1000 - 3 * 3600, ZoneInfo(zone))
    # With a single minute, it steps by hours, and overlooks one when clocks change by half an hour.
    has_extra = is_every_hour and zone == "Australia/Lord_Howe"
    minutes = CronSim(f"{minute} * * * *", begin).minutes
    for found in CronSim(f"{minute}{',0,1' * has_extra} {hour} {day} {month} {weekday}", begin):
        if (time_ms := int(found.timestamp()) * 1000) > after_ms and (found.minute in minutes or not has_extra):
            yield (after_ms := time_ms)


def generate(random: Random, id: str, zone: str, moment_ms: int, outage: range) -> ChangeScheduleRequest:
    """Generates a schedule. Few make up for many starts, because each is a run."""
    while True:
        cron = expression(random, datetime.fromtimestamp(moment_ms / 1000 - 1800, ZoneInfo(zone)))
        try:
            times = list(islice(library_times(cron, zone, outage.start), 11))
        except CronSimError:  # such as 30 February
            continue
        if times:
            break
    is_rare = times[-1] > outage.stop
    makes_all = random.random() < (0.8 if is_rare else 0.01)
    catch_up = ScheduleOptions.ALL if makes_all else random.choice([ScheduleOptions.LATEST, ScheduleOptions.NONE])
    target = ScheduleWfRequest(wf_spec_name="nothing")
    return ChangeScheduleRequest(id=id, target=target, cron=cron, time_zone=zone, catch_up=catch_up)


def compare(found: Schedule) -> None:
    """Follows the recorded starts from the creation to the next start, and asks the library at each (07/E-1705)."""
    cron, zone, policy = found.schedule.cron_expression, found.time_zone, found.options.catch_up
    times = library_times(cron, zone, found.schedule.created_at.ToMilliseconds())
    expected = next(times)
    if sum(it.outcome == ScheduleStart.STARTED for it in found.starts) == 10:  # earlier ones are not recorded
        expected = next(it for it in (expected, *islice(times, 110)) if it >= found.starts[0].time.time_ms)
    for start in found.starts:
        assert start.time.time_ms == expected, found
        assert start.time.utc_offset_seconds == offset_seconds(zone, expected)
        later, now_ms = library_times(cron, zone, expected), start.decided_ms
        if start.outcome == ScheduleStart.STARTED:
            is_late, expected = expected <= now_ms - MINUTE_MS, next(later)
            assert (
                not is_late or policy == ScheduleOptions.ALL or (policy == ScheduleOptions.LATEST and expected > now_ms)
            )
        elif policy == ScheduleOptions.LATEST:
            expected = max(takewhile(now_ms.__ge__, later))
        else:
            assert start.outcome == ScheduleStart.MISSED
            expected = next(library_times(cron, zone, now_ms - MINUTE_MS * (policy == ScheduleOptions.NONE)))
    assert found.next_ms == expected, found


def offset_seconds(zone: str, time_ms: int) -> float:
    """Returns Python's offset of a zone at a time."""
    return datetime.fromtimestamp(time_ms / 1000, ZoneInfo(zone)).utcoffset().total_seconds()  # type: ignore[union-attr]


def after_outage(
    server: ServerProcess, set_clock: Callable[[int], None], requests: list[ChangeScheduleRequest], outage: range
) -> list[Schedule]:
    """Creates schedules on a new server, which is down for a time; returns them once they have caught up."""
    server.kill()
    shutil.rmtree(server.data_dir)
    set_clock(outage.start // 1000 - int(time.time()))
    server.start()
    with admin_calls(server) as call, grpc.insecure_channel(server.address, CHANNEL_OPTIONS) as channel:
        LittleHorseStub(channel).PutWfSpec(Workflow("nothing", lambda thread: None).compile(), wait_for_ready=True)
        with ThreadPoolExecutor(32) as pool:
            list(pool.map(partial(call, "ChangeSchedule"), requests))
    server.kill()
    set_clock(outage.stop // 1000 - int(time.time()))
    server.start()
    with admin_calls(server) as call:

        def caught_up() -> list[Schedule] | None:
            found = call("ListSchedules", ListSchedulesRequest(exact=True)).schedules
            return list(found) if found[0].next_ms > outage.stop else None

        return eventually(caught_up, "the schedules catch up", pause=1)


def test_first_starts_equal_the_library(lh_server: Server) -> None:
    """07/E-2510, E-2511: 300 expressions, of which many have stars with steps, `L` or `#` in their day fields."""
    random, now = Random(0), lh_server.now()
    days = ["*", "*/1", "*/2", "*/10,3", "3,*/10", "1-31", "1-7", "13", "L", "LW", "15,L"]
    weekdays = ["*", "*/1", "*/2", "*/7", "1,*/3", "0-6", "MON", "7", "5L", "7L", "TUE#2", "1#5,FRI"]
    with LHConfig() as config, Client(config) as client:
        create_workflow_spec(Workflow("nothing", lambda thread: None), config)
        for _ in range(300):
            cron = f"0 9 {random.choice(days)} {random.choice(['*', '2', '*/5', '9'])} {random.choice(weekdays)}"
            first_date = now.date() + timedelta(days=random.randint(2, 400))
            expected = next(CronSim(cron, datetime(*first_date.timetuple()[:3], tzinfo=UTC)), None)
            if expected is None:
                with pytest.raises(InvalidRequest, match="none of its months has such a day"):
                    client.schedule("nothing", cron, first_date=first_date)
            else:
                assert client.schedule("nothing", cron, first_date=first_date).status().next_start == expected, cron


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("moment", MOMENTS)
def test_schedules_equal_the_library(
    fresh_server: ServerProcess, set_clock: Callable[[int], None], moment: str
) -> None:
    """1,000 schedules for each moment, in two outages around it: one of hours, and one of up to days."""
    random, seen = Random(moment), Counter[str]()
    zones, moment_ms = MOMENTS[moment], int(datetime.fromisoformat(moment).timestamp()) * 1000
    for hours in (2, random.choice([6, 30, 80])):
        before, after = (random.randrange(5 * MINUTE_MS, hours * HOUR_MS) for _ in range(2))
        outage = range(moment_ms - before, moment_ms + after)
        requests = [generate(random, f"s{it}", random.choice(zones), moment_ms, outage) for it in range(500)]
        for found in after_outage(fresh_server, set_clock, requests, outage):
            compare(found)
            seen.update(["schedules", *(ScheduleStart.Outcome.Name(it.outcome) for it in found.starts)])
            offsets = {it.utc_offset_seconds for it in (*(start.time for start in found.starts), found.next)}
            seen["with both offsets"] += len(offsets) > 1
    print(seen)
    assert seen["schedules"] == 1000
    assert min(seen["STARTED"], seen["MISSED"]) > 50
    assert seen["with both offsets"] > 20 or "UTC" in zones
