"""A value that the version of a run does not read leaves a trace in that run, whoever has sent it (03/E-6315)."""

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

import httpx
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Run
from littlehorse.durable import deploy
from littlehorse.testing import Server, until
from tests.durable.values.modules import SECONDS, module_of
from tests.web.api.conftest import ok, serving

PROGRAM = """
import logging
from littlehorse.durable import receive, send_event

@dataclass
class Line:
    cents: int
    {line}

@dataclass
class Payment:
    lines: list[Line]
    {payment}

@workflow
async def collect(number: str) -> int:
    await receive("opened", None)
    payment = await receive("paid", Payment, key=number)
    return payment.lines[0].cents

@workflow
async def collect_in_a_worker(number: str) -> int:
    await receive("opened", None)
    payment = await receive("paid", Payment, key=number)
    logging.getLogger(__name__).debug("paid")
    return len(repr(payment))

@workflow
async def pass_on(number: str, payment: Payment) -> None:
    await send_event("paid", payment, key=number)

@workflow
async def pass_on_data(number: str, payment: dict[str, Any]) -> None:
    await send_event("paid", payment, key=number)
"""
FIRST = PROGRAM.format(line="", payment='payer: str = ""')
SECOND = PROGRAM.format(
    line="fee: Decimal = Decimal(0)", payment='client: str = field(default="", metadata={"formerly": "payer"})'
)
WITH_FEE = {"lines": [{"cents": 1000, "fee": 30}]}
WARNING = "The event paid has the field {!r}, which this run ignores"


@dataclass
class Shop:
    """Runs of the first release that do not wait for their payment yet, while the second release is deployed."""

    client: Client
    api: httpx.Client
    second: ModuleType
    runs: dict[str, Run]
    capsys: pytest.CaptureFixture[str]

    def warnings(self, number: str) -> list[str]:
        """Lets a run claim its event, and returns the warnings in its story."""
        run = self.runs[number]
        run.send_event("opened")
        run.result(timeout=SECONDS)
        self.capsys.readouterr()
        assert main(["runs", "describe", run.id]) == 0
        lines = self.capsys.readouterr().out.splitlines()
        shown = [line.partition("WARNING ")[2].strip() for line in lines if "WARNING" in line]
        assert [entry["text"] for entry in ok(self.api.get(f"/runs/{run.id}/log"))["entries"]] == shown
        return shown


def release(source: str, folder: Path) -> ModuleType:
    folder.mkdir()
    return module_of(source, folder)


@pytest.fixture
def shop(lh_server: Server, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Iterator[Callable[..., Shop]]:
    first, second = release(FIRST, tmp_path / "first"), release(SECOND, tmp_path / "second")

    def with_runs(*numbers: str, workflow: str = "collect") -> Shop:
        deploy(getattr(first, workflow))
        runs = {number: client.start(getattr(first, workflow), number) for number in numbers}
        served = (getattr(second, workflow), second.pass_on, second.pass_on_data)
        stack.enter_context(lh_server.workers(*served, force=True))
        until(lambda: all(run.waits_for("opened") for run in runs.values()))
        return Shop(client, api, second, runs, capsys)

    with Client() as client, serving(lh_server.address) as api, ExitStack() as stack:
        yield with_runs


def test_the_story_of_a_run_names_a_new_field_from_every_sender(shop: Callable[..., Shop]) -> None:
    """03/E-6315: no sender can be told, and no worker reads the event."""
    site = shop("typed", "dict", "http", "lh", "workflow", "workflow-dict")
    client, second = site.client, site.second
    payment = second.Payment([second.Line(1000, second.Decimal(30))])

    client.send_event("paid", "typed", payment)
    client.send_event("paid", "dict", WITH_FEE)
    ok(site.api.post("/events/paid", json={"key": "http", "content": WITH_FEE}), 201)
    assert main(["correlated-events", "send", "lh", "paid", json.dumps(WITH_FEE)]) == 0
    client.start(second.pass_on, "workflow", payment).result(timeout=SECONDS)
    client.start(second.pass_on_data, "workflow-dict", WITH_FEE).result(timeout=SECONDS)

    expected = [WARNING.format("content.lines.fee")]
    assert {number: site.warnings(number) for number in site.runs} == dict.fromkeys(site.runs, expected)


def test_only_a_value_that_is_lost_is_named(shop: Callable[..., Shop]) -> None:
    """03/E-6315: a default is no loss, and a new name is one only if the server cannot translate it."""
    site = shop("default", "typed", "new-name")
    site.client.send_event("paid", "default", {"lines": [{"cents": 1000, "fee": 0.0}], "client": ""})
    site.client.send_event("paid", "typed", site.second.Payment([site.second.Line(1000)], client="Ada"))
    site.client.send_event("paid", "new-name", {"lines": [{"cents": 1000}], "client": "Ada"})

    assert site.warnings("default") == site.warnings("typed") == []
    assert site.warnings("new-name") == [WARNING.format("content.client")]


def test_a_field_is_named_once_if_a_worker_reads_the_event(shop: Callable[..., Shop]) -> None:
    """03/E-6311, E-6315."""
    site = shop("read", workflow="collect_in_a_worker")
    site.client.send_event("paid", "read", WITH_FEE | {"remark": "thanks"})

    assert sorted(site.warnings("read")) == [WARNING.format("content.lines.fee"), WARNING.format("content.remark")]
