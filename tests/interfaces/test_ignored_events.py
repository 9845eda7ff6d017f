"""A sender learns when its event, or a field of it, has had no effect."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from functools import partial

import grpc
import httpx
import pytest
from pydantic import BaseModel, Field, SecretStr

from littlehorse._cli.main import main
from littlehorse._web.api.responses import problem_of
from littlehorse.client import Client, ClientError, InvalidRequest, Run
from littlehorse.durable import on, on_request, receive, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import ok, problem, serving


class Instalment(BaseModel):
    """The server converts each of its fields in some way."""

    amount: Decimal
    fee: Decimal = Decimal(0)
    paid_at: datetime | None = Field(None, alias="paidAt")
    slip: bytes = b""
    rate: float | None = None
    card: SecretStr | None = None


@dataclass
class Entry:
    cents: int
    fee: int = 0


@workflow
async def ledger() -> int:
    total = 0

    @on("entered")
    def enter(entry: Entry) -> None:
        nonlocal total
        total += entry.cents - entry.fee

    @on_request("double")
    def double(entry: Entry) -> int:
        return 2 * entry.cents

    await receive("instalment-paid", Instalment, key="first")
    await receive("instalment-paid", Instalment, key="second")
    await receive("postponed", datetime)
    await receive("remarked")
    return total


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, ledger) as client:
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    settings = lh_server_of_session.settings
    with serving(f"{settings['LHC_API_HOST']}:{settings['LHC_API_PORT']}") as api:
        yield api


@pytest.fixture
def run(client: Client) -> Run[int]:
    return client.start(ledger)


def warnings_in(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [text for text in caplog.messages if "was used before" in text or "ignores its value" in text]


@pytest.mark.parametrize(
    "content",
    [
        Instalment(amount=Decimal("1.10"), paidAt=datetime(2027, 1, 1, 9), slip=b"test", rate=float("nan")),
        Instalment(amount=Decimal(1), paidAt=datetime.fromisoformat("2027-01-01T09:00+09:00"), slip=b"\xff"),
        Instalment(amount=Decimal(1), card=SecretStr("4111")),
        {"amount": 1.1, "paidAt": "2027-01-01T09:00:00Z", "slip": "dGVzdA==", "remark": "thanks"},
        {"amount": Decimal("1.10"), "paidAt": datetime(2027, 1, 1, 9), "slip": b"\xff", "rate": 1},
        {"amount": "1", "slip": b"test", "rate": float("inf")},
        {"amount": 1, "slip": "plain text", "paid_at": None},
    ],
)
def test_a_repetition_is_not_refused(run: Run[int], content: object) -> None:
    """09/E-6314."""
    sent = [run.send_event("instalment-paid", content, event_id=1, correlation_key="first") for _ in range(2)]
    assert sent == [True, False]


@pytest.mark.parametrize(
    "content", [datetime(2027, 1, 1, 9), datetime.fromisoformat("2027-01-01T09:00+09:00"), "2027-01-01T09:00:00"]
)
def test_a_repeated_time_is_not_refused(run: Run[int], content: object) -> None:
    """09/E-6314."""
    assert [run.send_event("postponed", content, event_id=1) for _ in range(2)] == [True, False]


@pytest.mark.parametrize("content", [float("nan"), Decimal("1.10"), (1, b"\xff"), {1: float("nan")}, None])
def test_repeated_content_without_a_type_is_not_refused(run: Run[int], content: object) -> None:
    """09/E-6314."""
    assert [run.send_event("remarked", content, event_id=1) for _ in range(2)] == [True, False]


def test_an_id_cannot_send_other_content(
    run: Run[int], caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    """09/E-6314."""
    assert run.send_event("entered", Entry(1), event_id="bank/1")
    assert not run.send_event("entered", {"cents": 1}, event_id="bank/1")
    assert warnings_in(caplog) == []

    with pytest.raises(InvalidRequest, match="already sent an event with other content"):
        run.send_event("entered", Entry(2), event_id="bank/1")
    assert main(["events", "send", run.id, "entered", '{"cents": 2}', "--event-id", "bank/1"]) == 1
    assert "already sent an event with other content" in capsys.readouterr().err


def test_a_repetition_may_omit_defaults_but_not_other_values(run: Run[int]) -> None:
    """09/E-6314: only a worker knows the defaults of this model."""
    send = partial(run.send_event, "instalment-paid", correlation_key="first")
    assert send(Instalment(amount=Decimal(5)), event_id="1")
    assert not send({"amount": "5"}, event_id="1")
    assert send(Instalment(amount=Decimal(5), fee=Decimal(1)), event_id="2")
    with pytest.raises(InvalidRequest, match="other content"):
        send({"amount": "5"}, event_id="2")


def test_an_id_cannot_send_to_another_correlation_key(
    run: Run[int], api: httpx.Client, caplog: pytest.LogCaptureFixture
) -> None:
    """09/E-6314."""
    paid = Instalment(amount=Decimal(5))
    assert run.send_event("instalment-paid", paid, event_id="early", correlation_key="third")
    assert not run.send_event("instalment-paid", paid, event_id="early", correlation_key="first")
    assert [text.rpartition(", ")[2] for text in warnings_in(caplog)] == ["possibly with another correlation key"]

    assert run.send_event("instalment-paid", paid, event_id="7", correlation_key="first", wait=DEADLINE_SECONDS)
    with pytest.raises(InvalidRequest, match="another correlation key"):
        run.send_event("instalment-paid", paid, event_id="7", correlation_key="second")
    body = {"content": {"amount": "5"}, "correlation_key": "second"}
    response = api.post(f"/runs/{run.id}/events/instalment-paid", json=body, headers={"Idempotency-Key": "7"})
    assert "another correlation key" in str(problem(response, 422))


def test_a_request_logs_only_what_is_ignored(run: Run[int], caplog: pytest.LogCaptureFixture) -> None:
    """03/E-6304, 09/E-6314."""
    for _ in range(2):
        assert run.request("double", {"cents": 1, "unit": "USD"}, key="k", timeout=DEADLINE_SECONDS) == 2
    with pytest.raises(InvalidRequest, match="other content"):
        run.request("double", {"cents": 5, "unit": "USD"}, key="k", timeout=DEADLINE_SECONDS)
    assert warnings_in(caplog) == [
        "The receiver of the event request-double has no field 'content.unit', and ignores its value",
    ]


def test_a_start_with_an_event_names_ignored_fields(
    client: Client, api: httpx.Client, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-6311."""
    content = {"cents": 1, "currency": "USD"}
    text = "The receiver of the event entered has no field 'content.currency', and ignores its value"
    response = api.post("/workflows/ledger/events/entered", json={"key": "ledger-http", "content": content})
    assert ok(response, 201)["unknown_fields"] == ["content.currency"]
    client.workflow(ledger, key="ledger-dict").prepare().start_with_event("entered", content)
    assert warnings_in(caplog) == [text]
    assert main(["runs", "start", "ledger", "--id", "ledger-lh", "--event", f"entered={json.dumps(content)}"]) == 0
    assert text in capsys.readouterr().err

    aliased = {"key": "ledger-http", "content": {"amount": "1", "paidAt": None}}
    assert "unknown_fields" not in ok(api.post("/workflows/ledger/events/instalment-paid", json=aliased), 201)


def test_lh_refuses_a_typo_in_the_event_of_a_start(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """03/E-6304."""
    assert main(["runs", "start", "ledger", "--id", "ledger-typo", "--event", 'entered={"cents": 9, "fees": 1}']) == 1
    assert "typo of 'fee'" in capsys.readouterr().err


class Exhausted(grpc.RpcError):
    """RESOURCE_EXHAUSTED without a delay."""

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.RESOURCE_EXHAUSTED

    def details(self) -> str:
        return str(self)

    def trailing_metadata(self) -> tuple[()]:
        return ()


@pytest.mark.parametrize(
    ("text", "status"),
    [
        ("the disk of the server is full; it accepts only reads and deletions until an operator frees space", 503),
        ("the disk of the server is nearly full; it refuses new runs and definitions", 503),
        ("the record is too large", 413),
    ],
)
def test_http_asks_to_repeat_an_event_that_a_full_disk_refuses(text: str, status: int) -> None:
    error = ClientError(text)
    error.__cause__ = Exhausted(text)
    assert problem_of(error).status == status
