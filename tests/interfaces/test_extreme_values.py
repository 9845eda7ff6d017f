"""JSON that is nested too deeply, and numbers with thousands of digits, get short errors that name the mistake."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, InvalidRequest, UserTask
from littlehorse.durable import ask, receive, task, workflow
from littlehorse.testing import Server, until
from tests.durable.background_workers import served

TOO_DEEP, TOO_LONG = "nested too deeply: a value can have 64 levels", "a number has too many digits"
HUGE = 10**5000


@dataclass
class Entry:
    data: dict[str, Any]
    count: int = 0


@task
async def store(data: dict[str, Any]) -> None:
    return


@workflow
async def filing(data: dict[str, Any], count: int = 0) -> None:
    await store((await ask(Entry, user="ada")).data)
    await store(await receive("appendix", dict[str, Any]))


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, filing) as client:
        yield client


@pytest.fixture
def form(client: Client) -> UserTask:
    run = client.start(filing, {})
    return until(lambda: list(run.user_tasks()))[0]


def nested(levels: int) -> str:
    return '{"a":' * levels + "1" + "}" * levels


@pytest.mark.parametrize(
    ("text", "reason"), [(nested(900), TOO_DEEP), (f'{{"a": 1{"0" * 5000}}}', TOO_LONG)], ids=["deep", "long"]
)
def test_lh_names_the_mistake(form: UserTask, text: str, reason: str, capsys: pytest.CaptureFixture[str]) -> None:
    run = form.id.partition("/")[0]
    for command in (
        ["runs", "start", "filing", f"--var=data={text}"],
        ["runs", "start", "filing", f'--input={{"data": {text}}}'],
        ["tasks", "start", "store", f"--var=data={text}"],
        ["schedules", "create", "filing", "0 0 1 1 *", f"--var=data={text}"],
        ["events", "send", run, "appendix", text],
        ["variables", "set", run, "data", text],
        ["user-tasks", "complete", form.id, "--user=ada", f"--result=data={text}"],
    ):
        assert main(command) == 1
        error = capsys.readouterr().err
        assert reason in error, command[:2]
        assert len(error) < 300


def test_an_answer_can_have_64_levels(form: UserTask) -> None:
    """The object with its fields is one of them."""
    for levels in (64, 900):
        with pytest.raises(InvalidRequest, match=TOO_DEEP):
            form.complete("ada", {"data": json.loads(nested(levels))})
    form.complete("ada", {"data": json.loads(nested(63))})


def test_the_client_names_a_huge_number(client: Client, form: UserTask) -> None:
    with pytest.raises(InvalidRequest, match=f"count cannot be sent: {TOO_LONG}$"):
        client.start(filing, {}, HUGE)
    with pytest.raises(InvalidRequest, match=f"{TOO_LONG}$"):
        form.complete("ada", {"data": {}, "count": HUGE})
