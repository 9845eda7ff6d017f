"""What a sender gets and learns when another program, or an older version, reads its value."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import httpx
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Run, TimedOut
from littlehorse.durable import deploy, emit, external_task, receive, task, workflow
from littlehorse.testing import Server, until
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import ok, serving


def local_times(*times: datetime | None) -> str:
    return " ".join(time.isoformat() for time in times if time)


@task(name="book")
async def owned_book(at: datetime, others: list[datetime], until: datetime | None) -> str:
    return local_times(at, *others, until)


@external_task
async def book(at: datetime, others: list[datetime], until: datetime | None) -> str:
    raise NotImplementedError


@workflow
async def reserve(text: str) -> str:
    at = datetime.fromisoformat(text)
    return await book(at, [at], None)


@workflow
async def pass_on(at: datetime, others: list[datetime]) -> str:
    return await book(at, others, None)


@dataclass
class Line:
    cents: int


@dataclass
class Refund:
    lines: list[Line]
    parts: dict[str, Line] = field(default_factory=dict)
    notes: dict[str, Any] = field(default_factory=dict)


@dataclass
class LaterLine:
    cents: int
    currency: str = "EUR"


@dataclass
class LaterRefund:
    lines: list[LaterLine]
    parts: dict[str, LaterLine] = field(default_factory=dict)
    notes: dict[str, Any] = field(default_factory=dict)


@workflow
async def refund(number: str) -> int:
    return len((await receive("refunded", Refund, key=number)).lines)


@workflow(name="refund")
async def later_refund(number: str) -> int:
    return len((await receive("refunded", LaterRefund, key=number)).lines)


@task
async def count(line: Line) -> int:
    return line.cents


@workflow
async def price() -> Decimal:
    amount = await receive("priced", Decimal)
    await emit("accepted", 7)
    return amount


class Fixed(tzinfo):
    """A zone that no receiver knows."""

    def utcoffset(self, _time: datetime | None) -> timedelta:
        return timedelta(hours=-3)

    def dst(self, _time: datetime | None) -> None:
        return None

    def tzname(self, _time: datetime | None) -> None:
        return None


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    server = lh_server_of_session
    with served(server, owned_book, reserve, pass_on, refund, count, price) as client:
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    settings = lh_server_of_session.settings
    with serving(f"{settings['LHC_API_HOST']}:{settings['LHC_API_PORT']}") as api:
        yield api


@pytest.mark.parametrize("zone", [None, UTC, ZoneInfo("Asia/Tokyo"), timezone(timedelta(hours=-5))], ids=str)
def test_an_external_task_gets_the_zone_of_a_time(client: Client, zone: tzinfo | None) -> None:
    """03/E-6310."""
    at = datetime(2027, 1, 1, 1, 30, tzinfo=zone)
    runs = client.run_task(book, at, [at], None), client.start(reserve, at.isoformat()), client.start(pass_on, at, [at])
    assert [run.result(timeout=DEADLINE_SECONDS) for run in runs] == [local_times(at, at)] * 3


def test_an_external_task_gets_the_offset_of_an_unknown_zone(client: Client) -> None:
    """03/E-6310."""
    at = datetime(2027, 1, 1, 23, tzinfo=Fixed())
    assert client.run_task(book, at, [], at).result(timeout=DEADLINE_SECONDS) == local_times(at, at)


def test_the_sender_to_a_key_learns_what_an_older_run_ignores(
    client: Client, api: httpx.Client, capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    """03/E-6311."""

    def waiting(key: str) -> Run:
        run = client.start("refund", inputs={"number": key})
        until(lambda: "refunded" in run.explain())
        return run

    for key in ("http", "lh", "dict"):
        waiting(key)
    deploy(later_refund)
    line = {"cents": 1, "currency": "USD"}
    content = {"lines": [line, line], "parts": {"a": line}, "notes": {"any": {"thing": 1}}}
    ignored = ["content.lines.currency", "content.parts.currency"]

    assert ok(api.post("/events/refunded", json={"key": "http", "content": content}), 201)["unknown_fields"] == ignored
    assert main(["correlated-events", "send", "lh", "refunded", json.dumps(content)]) == 0
    client.send_event("refunded", "dict", content)
    texts = [f"The receiver of the event refunded has no field {path!r}, and ignores its value" for path in ignored]
    assert [text for text in caplog.messages if "ignores its value" in text] == texts
    assert all(text in printed for printed in [capsys.readouterr().err] for text in texts)

    waiting("later")
    assert "unknown_fields" not in ok(api.post("/events/refunded", json={"key": "later", "content": content}), 201)
    unknown = {"key": "early", "content": {"lines": [], "remark": "thanks"}}
    assert ok(api.post("/events/refunded", json=unknown), 201)["unknown_fields"] == ["content.remark"]


def test_lh_names_the_fields_that_a_job_ignores(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """03/E-6304."""
    assert main(["tasks", "start", "count", "--var", 'line={"cents": 1, "currency": "USD"}', "--wait"]) == 0
    assert "has no field 'line.currency', and ignores its value" in capsys.readouterr().err


def test_lh_and_the_client_give_an_event_to_a_run_the_same_id(client: Client) -> None:
    run = client.start(price)
    for _ in range(2):
        assert main(["events", "send", run.id, "priced", "1.10", "--event-id", "bank/7"]) == 0
    assert not run.send_event("priced", Decimal("1.10"), event_id="bank/7")


def test_a_number_in_place_of_the_annotation_is_the_timeout(client: Client) -> None:
    """03/E-6312."""
    run = client.start(price)
    run.send_event("priced", Decimal("1.10"))
    assert (run.result(DEADLINE_SECONDS), run.event("accepted", DEADLINE_SECONDS)) == (Decimal("1.10"), 7)

    waiting = client.start(price, key="never-priced")
    for handle in (waiting, client.run("never-priced")):
        with pytest.raises(TimedOut):
            handle.result(0.01)
        with pytest.raises(TimedOut):
            handle.event("accepted", 0.01)
    with pytest.raises(TypeError, match="must be a type"):
        waiting.result(1, timeout=1)
