"""Schedules and retention that decorators declare."""

import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Client
from littlehorse.durable import DeploymentError, Schedule, deploy, external_task, task, workflow
from littlehorse.testing import Server
from tests.support.driver import LH

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)


@dataclass
class Fee:
    amount: Decimal
    since: date


FEES = [Fee(Decimal("1.10"), date(2027, 1, 31))]
billed: list[tuple[object, ...]] = []


@task(masked="token", schedules=Schedule("bill_all", every=HOUR, inputs={"fees": FEES, "rate": 1, "token": "sesame"}))
def bill(fees: list[Fee], rate: float, token: str, pages: tuple[int, ...] = (1,)) -> None:
    billed.append((fees, rate, token, pages))


@workflow(schedules=Schedule("billing", every=HOUR, inputs={"fees": FEES, "pages": (2, 3)}))
async def billing(fees: list[Fee], pages: tuple[int, ...]) -> None:
    await bill(fees, 2.0, "other", pages)


def sweep(days: int = 1) -> None:
    pass


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected


def test_only_a_deployment_starts_the_schedules(lh_server: Server, client: Client) -> None:
    """07/E-3210: the workers of a test do not."""
    with lh_server.workers(billing):
        assert list(client.schedules(billing)) == []
        deploy(billing)
        lh_server.skip(minutes=40)
        deploy(billing)  # the interval does not begin again
        lh_server.skip(minutes=40)
    assert sorted(billed, key=repr) == [(FEES, 1, "sesame", (1,)), (FEES, 2, "other", (2, 3))]
    assert "sesame" not in repr(client.get_schedule("bill_all").status())


def test_a_deployment_replaces_the_options_and_keeps_a_pause(client: Client) -> None:
    """07/E-3210, for a schedule that a client has created."""
    deploy(task(sweep))
    schedule = client.schedule("task-sweep", every=HOUR, key="at night", overlap="skip", last_date=date(2999, 1, 1))
    schedule.pause()
    deploy(task(schedules=Schedule("at night", "0 3 * * *", time_zone="Asia/Tokyo"))(sweep))
    status = schedule.status()
    assert (status.cron, status.time_zone, status.overlap) == ("0 3 * * *", "Asia/Tokyo", "wait")
    assert (status.last_date, status.is_paused) == (None, True)


def test_an_older_release_does_not_change_a_schedule(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """07/E-3210."""
    for release in ("2", "1"):
        monkeypatch.setenv("LHC_WORKFLOW_RELEASE", release)
        deploy(task(schedules=Schedule("nightly", f"0 {release} * * *"))(sweep))
    assert client.get_schedule("nightly").cron == "0 2 * * *"


def test_lh_reports_the_schedules_that_are_no_longer_declared(client: Client, tmp_path: Path) -> None:
    """07/E-3211: if the function or its module is gone, but not those of clients and other programs."""

    def deployed(module: str, **functions: str) -> str:
        lines = ["from littlehorse.durable import Schedule, workflow"]
        for name, key in functions.items():
            schedules = f"Schedule({key!r}, '0 3 * * *')" if key else "()"
            lines.append(f"@workflow(schedules={schedules})\nasync def {name}() -> None: pass")
        (tmp_path / "shop" / f"{module}.py").write_text("\n".join(lines))
        ended = subprocess.run(
            [LH, "deploy", f"shop.{module}"], cwd=tmp_path, capture_output=True, text=True, check=False
        )
        assert ended.returncode == 0, ended.stderr
        return ended.stdout + ended.stderr

    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / "__init__.py").touch()
    deployed("other", foreign="of-other-program")
    deployed("deleted", old="of-deleted-module")
    first = deployed("reports", daily="kept", weekly="undeclared", yearly="of-deleted-function")
    assert "undeclared" in first
    assert "no longer" not in first
    client.schedule("daily", every=DAY, key="of-client")
    (tmp_path / "shop" / "deleted.py").unlink()
    second = deployed("reports", daily="kept", weekly="")
    reported = {line.split()[-1] for line in second.splitlines() if "no longer declared" in line}
    assert reported == {"of-deleted-function", "of-deleted-module"}
    assert "0.1" not in second, "a schedule is no part of a version"
    assert "The schedule undeclared has ended" in second
    assert client.get_schedule("of-deleted-function").workflow == "yearly"


@pytest.mark.parametrize("decorator", [task, workflow])
def test_a_parameter_can_be_added_together_with_its_input(client: Client, decorator: Any) -> None:
    """07/E-3210: the check of a deployment does not hold the stored inputs against it."""

    async def before() -> None: ...

    async def after(team: str) -> None: ...

    deploy(decorator(name="report", schedules=Schedule("daily", every=DAY))(before))
    deploy(decorator(name="report", schedules=Schedule("daily", every=DAY, inputs={"team": "a"}))(after))
    assert client.get_schedule("daily").run_now().outcome == "started"


@pytest.mark.parametrize(
    ("schedules", "kind", "text"),
    [
        (lambda: "0 3 * * *", TypeError, "write, for example, Schedule"),
        (lambda: Schedule("0 3 * * *"), TypeError, "needs a key, and cron or every"),
        (lambda: Schedule("a", HOUR), TypeError, "every=timedelta"),
        (lambda: Schedule("a", every=HOUR, overlap="never"), ValueError, "overlap must be one of"),
        (lambda: [Schedule("a", every=HOUR)] * 2, DeploymentError, "declared twice"),
        (lambda: Schedule("a", every=HOUR, inputs={"weeks": 1}), DeploymentError, "cannot start sweep.*weeks"),
        (lambda: Schedule("a", every=HOUR, inputs={"days": "many"}), DeploymentError, "schedule a .*days"),
        (lambda: Schedule("a", "61 * * * *"), DeploymentError, "schedule a was refused"),
        (lambda: Schedule("a", every=HOUR, time_zone="Mars"), DeploymentError, "no time zone 'Mars'"),
    ],
)
def test_mistakes_are_named(lh_server: Server, schedules: Any, kind: type[Exception], text: str) -> None:
    with pytest.raises(kind, match=text):
        deploy(task(schedules=schedules())(sweep))


def test_jobs_are_deleted_after_their_retention(lh_server: Server, client: Client) -> None:
    """09/E-3220: however they are started, until a deployment removes the option."""
    brief = task(retention=DAY)(sweep)
    with lh_server.workers(brief):
        client.run_task(brief)
        client.run_task("sweep", retries=7)  # this registers another version
        lh_server.skip(hours=23)
        assert len(list(client.runs("task-sweep"))) == 2
        lh_server.skip(hours=2)
        deploy(task(sweep))
        with Client() as later:
            later.run_task("sweep", key="kept")
        lh_server.skip(days=2)
    assert [run.id for run in client.runs("task-sweep")] == ["kept"]
    with pytest.raises(ValueError, match="only its own program"):
        external_task(retention=DAY)(sweep)


@workflow(retention="parent")
async def heir(depth: int, is_renewed: bool = False) -> None:
    if not is_renewed:
        heir.continue_as_new(depth, True)
    if depth:
        await heir(depth - 1)


@workflow
async def lasting() -> None:
    await heir(0)


@workflow(retention=DAY)
async def ancestor() -> None:
    await heir(1)
    await lasting()


def test_a_child_inherits_the_retention_of_its_parent(lh_server: Server, client: Client) -> None:
    """03/E-3221, E-8150: through several levels and after continuing as new. Without such a parent, it is kept."""

    def counts() -> list[int]:
        return [len(list(client.runs(name))) for name in ("ancestor", "heir", "lasting")]

    with lh_server.workers(ancestor):
        client.start(ancestor)
        client.start(heir, 0)
        lh_server.skip(hours=23)
        assert counts() == [1, 4, 1]
        lh_server.skip(hours=2)
        assert counts() == [0, 1, 0]
