"""The weights, searchable values, schedules, aliases and child keys that a release has stored keep their meaning."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

import pytest

from littlehorse.client import Client, Range
from littlehorse.testing import clock
from tests.released import copies
from tests.released.orders import make, program
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS, eventually

# Everything was saved within this time after the saved moment.
MARGIN = timedelta(minutes=2)

pytestmark = pytest.mark.locked


class Saved(NamedTuple):
    """A server on a copy of the saved directory."""

    address: str
    client: Client
    moment: datetime


@pytest.fixture(scope="module", params=make.ARCHIVES.names())
def archive(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make.ARCHIVES.provide(request.param, tmp_path_factory.mktemp("archive"))


@pytest.fixture
def saved(archive: Path, tmp_path: Path) -> Iterator[Saved]:
    folder = copies.unpack(archive, tmp_path)
    moment = datetime.fromisoformat((folder / "moment").read_text())
    # The server starts shortly after the saved moment, whatever the date of the test is.
    offset = moment + MARGIN - datetime.now(UTC)
    (folder / "server/CLOCK_AHEAD_US").write_text(str(offset // timedelta(microseconds=1)))
    with running_server(folder, "--movable-clock") as server, Client() as client:
        yield Saved(server.address, client, moment)


def test_runs_keep_their_aliases_constants_and_children(saved: Saved) -> None:
    """03/E-5100, E-5130, E-5150."""
    program.SCREENED[:] = ["before"]
    expected = {"review": "True True ['before', 'after']", "ship-once": ["first", "first"]}
    with make.workers():
        for key, result in expected.items():
            saved.client.run(key).send_event("go", True)
            assert saved.client.run(key).result(timeout=DEADLINE_SECONDS) == result


def test_a_search_finds_saved_and_new_runs(saved: Saved) -> None:
    """07/E-5200, E-5201, E-5202."""

    def found(**variables: object) -> list[str]:
        return sorted(run.id for run in saved.client.runs(program.order, variables=variables))

    saved.client.workflow(program.order, key="order-4")("ann", Decimal(30))
    assert found(customer="ann") == ["order-1", "order-3", "order-4"]
    assert found(total=Decimal("9.9")) == ["order-1"]
    assert found(total=Range(ge=10, lt=50)) == ["order-3", "order-4"]
    saved.client.run("order-1").set_variable("customer", "bob")
    assert found(customer="ann") == ["order-3", "order-4"]
    assert found(customer="bob") == ["order-1", "order-2"]


def test_each_day_starts_the_jobs_whose_weights_fit(saved: Saved) -> None:
    """04/E-5660, E-5661."""
    program.SUMMARISED.clear()
    waiting = list(make.WEIGHTS[1:])
    for weights in ([50, 10], [45]):
        for weight in waiting:
            assert "waits for its turn" in saved.client.run(f"tokens-{weight}").explain()
        clock.skip(saved.address, timedelta(days=1), patience=0)
        with make.workers():
            for weight in weights:
                assert saved.client.run(f"tokens-{weight}").wait(DEADLINE_SECONDS) == "COMPLETED"
                waiting.remove(weight)
    assert sorted(program.SUMMARISED) == [10, 45, 50]


def test_a_schedule_of_whole_days_keeps_its_local_time(saved: Saved) -> None:
    """07/E-5340."""
    for weight in make.WEIGHTS:  # otherwise the clock would stop at each reminder of these jobs
        saved.client.run(f"tokens-{weight}").delete()
    first = make.first_report(saved.moment)
    [schedule] = saved.client.schedules(program.report)
    assert schedule.status().next_start == first
    clock.skip_to(saved.address, first + MARGIN, patience=0)
    eventually(lambda: list(saved.client.runs(program.report)), "the first report has started")
    assert schedule.status().next_start == first + make.REPORT_INTERVAL
