"""A form that nobody answers goes to `reassign_to` (06/E-4708)."""

from dataclasses import dataclass
from datetime import timedelta

from littlehorse.client import Client
from littlehorse.durable import ask_signed, workflow
from littlehorse.testing import Server

SECONDS = 90


@dataclass
class Release:
    approved: bool


@workflow
async def expense() -> None:
    await ask_signed(Release, group="finance", reassign_after=timedelta(days=2), reassign_to="director")


def test_the_form_of_a_group_escalates_whether_it_is_claimed_or_not(lh_server: Server) -> None:
    with lh_server.workers(expense), Client() as client:
        runs = [client.start(expense), client.start(expense)]
        lh_server.skip(days=1, patience=SECONDS)
        next(runs[0].user_tasks()).claim("clerk")
        lh_server.skip(days=2, patience=SECONDS)
        assert [form.user for run in runs for form in run.user_tasks()] == ["director", "director"]
