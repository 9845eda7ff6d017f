"""Times keep their offset in the places that the generator does not reach, and daily schedules their local time."""

import json
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, time, timedelta
from zoneinfo import ZoneInfo

import pytest

from littlehorse import create_struct_def
from littlehorse.config import LHConfig
from littlehorse.durable import task, workflow
from littlehorse.lh_struct import lh_struct_def
from littlehorse.testing import Server
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.http_api.conftest import ok, serving
from tests.support.driver import DEADLINE_SECONDS, eventually

MARCH = "2027-03-01T00:30:00+01:00"


@lh_struct_def("delivery")
class Delivery:
    """A Struct, whose field has another name in the contract."""

    due_at: datetime


@workflow
async def deliver(delivery: Delivery) -> str:
    return delivery.due_at.isoformat()


@task
async def check_year(at: datetime) -> datetime:
    assert at.year == 2027
    return at


@workflow
async def book(at: datetime) -> str:
    return (await check_year(at)).isoformat()


@workflow
async def report() -> None:
    pass


def test_typed_times_have_the_offset_of_their_zone(
    lh_server: Server, lh: Callable[[str], Result], clocks: Callable[[str], None]
) -> None:
    """03/E-5301."""
    clocks("Europe/Berlin")
    expected = {
        "2027-03-01 00:30": MARCH,
        "2027-07-01": "2027-07-01T00:00:00+02:00",
        "1 March 2027 9:00 Asia/Kolkata": "2027-03-01T09:00:00+05:30",
        "1803857400": "2027-02-28T23:30:00+00:00",
    }
    with served(lh_server, book) as client:
        for key, (text, arrived) in enumerate(expected.items()):
            assert lh(f"runs start book --id {key} --var 'at={text}'").exit_code == 0
            assert client.run(key).result(timeout=DEADLINE_SECONDS) == arrived


def test_structs_and_results_keep_offsets(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """03/E-5300."""
    inputs = {"delivery": {"dueAt": MARCH}}
    with (
        LHConfig() as config,
        served(lh_server, deliver, check_year, prepare=lambda: create_struct_def(Delivery, config)) as client,
        serving(lh_server.address) as api,
    ):
        assert ok(api.post("/workflows/deliver/runs?wait=50", json=inputs), 201)["result"] == MARCH
        job = client.run_task(check_year, datetime.fromisoformat(MARCH))
        assert ok(api.get(f"/runs/{job.id}?wait=50"))["result"] == MARCH
        assert lh(f"runs start deliver --id typed --input '{json.dumps(inputs)}'").exit_code == 0
        assert client.run("typed").result(timeout=DEADLINE_SECONDS) == MARCH


@pytest.mark.parametrize(
    "repair",
    [f"runs rescue late --result {MARCH}", f"repairs rerun book --status failed --from check-year --set at={MARCH}"],
)
def test_repairs_keep_offsets(repair: str, lh_server: Server, lh: Callable[[str], Result]) -> None:
    """03/E-5301."""
    with served(lh_server, book) as client:
        assert (
            client.start(book, datetime(2000, 1, 1, tzinfo=UTC), key="late").wait(timeout=DEADLINE_SECONDS) == "ERROR"
        )
        done = lh(repair)
        assert done.exit_code == 0, done.err
        (repaired,) = eventually(lambda: list(client.runs(book, status="COMPLETED")), "the repaired run")
        assert repaired.result() == MARCH


@pytest.fixture(scope="module")
def own_server() -> Iterator[Server]:
    """A server whose clock may advance by years."""
    with Server() as server:
        yield server


@pytest.mark.parametrize(
    ("zone", "month", "day", "days"),
    [("Europe/Berlin", 10, 24, 1), ("Europe/Berlin", 3, 24, 1), ("Australia/Lord_Howe", 3, 1, 7)],
)
def test_whole_days_keep_their_local_time(zone: str, month: int, day: int, days: int, own_server: Server) -> None:
    """07/E-5340. Python adds days to a time with a zone in the same way."""
    first = datetime.combine(date(own_server.now().year + 2, month, day), time(), ZoneInfo(zone))
    expected = [first + timedelta(days=days * count) for count in range(9)]
    assert expected[0].utcoffset() != expected[-1].utcoffset()
    with served(own_server, report) as client:
        schedule = client.schedule(report, every=timedelta(days=days), time_zone=zone, first_date=first.date())
        for start in expected:
            assert schedule.status().next_start == start
            own_server.skip_to(start + timedelta(minutes=1))
