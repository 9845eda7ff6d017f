"""The pages describe and change schedules as `lh` does."""

from __future__ import annotations

from datetime import timedelta

import pytest

from littlehorse._cli.main import main
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client import Client
from littlehorse.durable import Schedule, deploy, workflow
from littlehorse.testing import Server
from tests.web.dashboard.figures.conftest import Pages

YEARLY = "0 0 1 1 *"


@workflow
async def report() -> None: ...


@workflow(schedules=Schedule("yearly", YEARLY))
async def cleanup() -> None: ...


def test_no_workflow_takes_the_schedule_of_another(
    pages: Pages, client: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-8260"""
    deploy(report, cleanup)
    assert main(["schedules", "create", "report", YEARLY, "--id", "nightly"]) == 0
    with pytest.raises(RequestError, match="The schedule nightly starts runs of report"):
        pages.submit("ChangeSchedule", {"id": "nightly", "cron": YEARLY, "target": {"wfSpecName": "cleanup"}})
    assert main(["schedules", "create", "cleanup", YEARLY, "--id", "nightly", "--update"]) == 1
    assert "starts runs of report" in capsys.readouterr().err
    pages.submit("ChangeSchedule", {"id": "nightly", "cron": "0 0 2 1 *", "target": {"wfSpecName": "report"}})
    # The list has a change at once.
    assert [it["cron"] for it in pages.view("workflow", name="report", flushes=False)["schedules"]] == ["0 0 2 1 *"]


def test_a_declared_schedule_says_that_a_change_will_not_last(pages: Pages, capsys: pytest.CaptureFixture[str]) -> None:
    deploy(cleanup)
    [schedule] = pages.view("workflow", name="cleanup")["schedules"]
    assert schedule["declaration"].endswith("the next deployment undoes a change.")
    assert main(["schedules", "update", schedule["id"], "--when", "0 0 2 1 *"]) == 0
    assert schedule["declaration"] in " ".join("".join(capsys.readouterr()).split())


def test_an_ended_schedule_is_not_upcoming(lh_server: Server, pages: Pages) -> None:
    """And the list of upcoming runs says when it is cut off."""
    deploy(report)
    last = str(lh_server.now().date() + timedelta(days=2))
    assert main(["schedules", "create", "report", "0 9 * * *", "--id", "ending", "--last-date", last]) == 0
    lh_server.skip(days=4)
    [schedule] = pages.view("workflow", name="report")["schedules"]
    assert (schedule["hasEnded"], schedule["lastDate"], pages.view("workflows")["schedules"]) == (True, last, [])
    for number in range(11):
        assert not pages.view("workflows")["hasMoreSchedules"]
        pages.submit("ChangeSchedule", {"id": f"s{number}", "cron": YEARLY, "target": {"wfSpecName": "report"}})
    assert (len(pages.view("workflows")["schedules"]), pages.view("workflows")["hasMoreSchedules"]) == (10, True)
