"""Times keep their offset in the places that the generator does not reach, and daily schedules their local time."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest
from pydantic import AwareDatetime

from littlehorse import create_struct_def
from littlehorse._web.api.interfaces import EventInterface
from littlehorse._web.dashboard import writes
from littlehorse._web.dashboard.server_client import ServerClient, ServerTarget
from littlehorse.client.values import read, timestamp
from littlehorse.config import LHConfig
from littlehorse.durable import receive, task, workflow
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import ExternalEventDef, ScheduleWfRequest, VariableValue
from littlehorse.testing import Server
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import ok, serving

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


@task(retries=0)
async def plan_deliveries() -> list[Delivery]:
    raise ValueError("no courier")


@workflow
async def dispatch() -> str:
    return (await plan_deliveries())[0].due_at.isoformat()


@task(retries=0)
async def confirm_delivery(at: datetime, delivery: Delivery) -> list[str]:
    assert at.year == 2027
    return [at.isoformat(), delivery.due_at.isoformat()]


@workflow
async def remind(aware: AwareDatetime, days: set[datetime], by_id: dict[UUID, datetime]) -> list[str]:
    return [aware.isoformat(), *sorted(day.isoformat() for day in [*days, *by_id.values()])]


@workflow
async def report() -> None:
    pass


def test_typed_times_have_the_offset_of_their_zone(
    lh_server: Server, lh: Callable[[str], Result], clocks: Callable[[str], None]
) -> None:
    """03/E-5301."""
    clocks("Europe/Berlin")
    expected = {
        "2027-03-01 00:30": "2027-03-01T00:30:00",
        "2027-03-01 00:30 CET": MARCH,
        "2027-07-01": "2027-07-01T00:00:00",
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


def register_delivery() -> None:
    with LHConfig() as config:
        create_struct_def(Delivery, config)


def test_a_supplied_struct_keeps_its_offset(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """03/E-5301."""
    with served(lh_server, dispatch, prepare=register_delivery) as client:
        runs = [client.start(dispatch) for _ in range(2)]
        assert [run.wait(timeout=DEADLINE_SECONDS) for run in runs] == ["ERROR"] * 2
        runs[0].rescue(result=[Delivery(due_at=datetime.fromisoformat(MARCH))])
        done = lh(f"runs rescue {runs[1].id} --result '{json.dumps([{'dueAt': MARCH}])}'")
        assert done.exit_code == 0, done.err
        assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == [MARCH] * 2


@pytest.mark.parametrize("way", ["lh", "dashboard"])
def test_bulk_reruns_of_jobs_keep_offsets(way: str, lh_server: Server, lh: Callable[[str], Result]) -> None:
    """03/E-5301."""
    early = datetime(2000, 1, 1, tzinfo=UTC)
    jobs = "task-confirm-delivery"
    texts = {"at": MARCH, "delivery": json.dumps({"dueAt": MARCH})}
    with served(lh_server, confirm_delivery, prepare=register_delivery) as client:
        failed = client.run_task(confirm_delivery, early, Delivery(due_at=early))
        assert failed.wait(timeout=DEADLINE_SECONDS) == "ERROR"
        if way == "lh":
            flags = " ".join(f"--set '{name}={text}'" for name, text in texts.items())
            done = lh(f"repairs rerun {jobs} --status failed --from confirm-delivery {flags}")
            assert done.exit_code == 0, done.err
        else:
            runs = {"workflow": jobs, "status": "ERROR"}
            step = failed.story().threads[0].steps[-1].node
            form = {"does": "rerun", "filter": runs, "step": step, "texts": texts}
            with closing(ServerClient(ServerTarget(lh_server.address))) as pages:
                writes.write(pages, "CreateRepair", json.dumps(form).encode(), "ada")
        (repaired,) = eventually(lambda: list(client.runs(jobs, status="COMPLETED")), "the repaired job")
        assert repaired.result() == [MARCH] * 2


def test_naive_times_in_values_that_the_server_checks_or_changes(
    lh_server: Server, lh: Callable[[str], Result], clocks: Callable[[str], None]
) -> None:
    """03/E-5301: a required zone, a repeated item of a set, and a key in another spelling."""
    clocks("Europe/Berlin")
    naive = "1880-07-01T09:00:00"  # when the offset of Berlin had seconds
    inputs = {"aware": MARCH[:19], "days": [naive, naive, MARCH], "by_id": {str(UUID(int=10)).upper(): naive}}
    with served(lh_server, remind) as client, serving(lh_server.address) as api:
        assert lh(f"runs start remind --id lh --input '{json.dumps(inputs)}'").exit_code == 0
        assert "must have a time zone" in api.post("/workflows/remind/runs", json=inputs).text
        for status in (201, 200):
            ok(api.post("/workflows/remind/runs?key=http", json=inputs | {"aware": MARCH}), status)
        for way in ("lh", "http"):
            assert client.run(way).result(timeout=DEADLINE_SECONDS) == [MARCH, naive, naive, MARCH]


def test_an_http_event_with_a_declared_type_keeps_its_offset() -> None:
    """03/E-5301."""
    event = EventInterface(ExternalEventDef(type_information={"return_type": {"primitive_type": "TIMESTAMP"}}), {})
    assert read(event.read_content(MARCH), datetime).isoformat() == MARCH


@workflow
async def await_arrival() -> str:
    return (await receive("arrived", datetime)).isoformat()


def test_an_event_with_an_explicit_type_keeps_its_offset(lh_server: Server, lh: Callable[[str], Result]) -> None:
    """03/E-5301."""
    with served(lh_server, await_arrival) as client:
        run = client.start(await_arrival)
        assert lh(f"events send {run.id} arrived {MARCH} --type TIMESTAMP").exit_code == 0
        assert run.result(timeout=DEADLINE_SECONDS) == MARCH


@pytest.mark.parametrize("flags", ["", "--time-zone UTC --overlap allow"])
def test_a_schedule_without_notes_can_be_created_again(
    flags: str, lh_server: Server, lh: Callable[[str], Result]
) -> None:
    """03/E-5301: 0.3.0 has stored only the instant."""
    inputs = {"at": VariableValue(utc_timestamp=timestamp(datetime(2027, 3, 1, tzinfo=UTC)))}
    with served(lh_server, book), LHConfig() as config:
        request = ScheduleWfRequest(id="old", wf_spec_name="book", cron_expression="0 0 1 1 *", variables=inputs)
        config.stub().ScheduleWf(request)
        command = f"schedules create book --id old '0 0 1 1 *' {flags}"
        codes = [lh(f"{command} --var at=2027-03-0{day}").exit_code for day in (1, 2)]
        assert [code == 0 for code in codes] == [True, False]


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


@workflow
async def close_books(
    since: datetime | None = datetime(2027, 3, 1, 0, 30),
    days: list[datetime] | None = [datetime(2027, 3, 2), datetime.fromisoformat(MARCH)],  # noqa: B006, B008
    totals: dict[datetime, int] | None = {datetime(2027, 3, 3): 1},  # noqa: B006
) -> list[str]:
    return [moment.isoformat() for moment in (since, *(days or ()), *(totals or ())) if moment]


def test_defaults_of_optional_times_keep_their_offset_or_lack_of_a_zone(lh_server: Server) -> None:
    """03/E-1404, 03/E-5301: the server fills them in for a start by name, and the HTTP API does so itself."""
    expected = ["2027-03-01T00:30:00", "2027-03-02T00:00:00", MARCH, "2027-03-03T00:00:00"]
    with served(lh_server, close_books) as client, serving(lh_server.address) as api:
        assert client.start("close_books").result(timeout=DEADLINE_SECONDS) == expected
        assert ok(api.post("/workflows/close-books/runs?wait=50", json={}), 201)["result"] == expected


@task
async def read_payload(text: str) -> datetime:
    return text  # type: ignore[return-value]


@workflow
async def book_payload(at: datetime, text: str) -> list[str]:
    passed_on = await check_year(text)  # type: ignore[arg-type]
    return [moment.isoformat() for moment in (at, passed_on, await read_payload(text))]


@pytest.mark.parametrize("text", [MARCH, "2027-03-01T00:30:00"])
def test_a_text_that_is_passed_as_a_time_keeps_its_offset(lh_server: Server, text: str) -> None:
    """03/E-5301: as an input, an argument and a result, as it does in a start by name."""
    with served(lh_server, book_payload) as client:
        run = client.start(book_payload, text, text)  # type: ignore[arg-type]
        assert run.result(timeout=DEADLINE_SECONDS) == [text] * 3


@pytest.mark.parametrize("text", ["2027-03-01T00:30:00", MARCH])
def test_a_repeated_request_with_a_time_is_a_repetition(text: str, lh_server: Server) -> None:
    """03/E-5302."""
    headers = {"Idempotency-Key": "booking"}
    with served(lh_server, book), serving(lh_server.address) as api:
        assert ok(api.post("/workflows/book/runs?wait=50", json={"at": text}, headers=headers), 201)["result"] == text
        assert ok(api.post("/workflows/book/runs?wait=50", json={"at": text}, headers=headers))["result"] == text
        assert api.post("/workflows/book/runs", json={"at": "2027-03-02T00:30:00"}, headers=headers).status_code == 422
