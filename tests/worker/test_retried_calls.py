"""What a retry of a task does with the starts, events, requests and schedules of its earlier attempt."""

import asyncio
import dataclasses
import uuid
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from pydantic import BaseModel, Field, SecretStr, create_model

from littlehorse.client import Client, InvalidRequest, RequestFailed
from littlehorse.durable import CONTEXT, Backoff, on_request, receive, task, workflow
from littlehorse.outbox.message import Message
from littlehorse.outbox.writer import OutboxWriter
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from littlehorse.worker.call_arguments import given_text
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS

Attempt = Callable[[Client], object]

ATTEMPTS: list[Attempt] = []
OUTCOMES: list[object] = []
CHARGES: list[int] = []


class Payment(BaseModel):
    cents: int
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    labels: set[str] = Field(default_factory=set)


class Card(BaseModel):
    number: SecretStr


class Ledger(BaseModel):
    entries: list[int] = []

    def total(self) -> int:
        return sum(self.entries)


@task
def charge(payment: Payment) -> None:
    CHARGES.append(payment.cents)


@task(retries=1, backoff=Backoff(initial=0.01))
def attempted(context: WorkerContext = CONTEXT) -> None:
    with Client() as client:
        try:
            OUTCOMES.append(ATTEMPTS[context.attempt_number](client))
        except (InvalidRequest, RequestFailed) as error:
            OUTCOMES.append(str(error))
    if context.attempt_number == 0:
        raise ConnectionError("after the call")


@workflow
async def wallet() -> int:
    ledger, lock, tickets, history = Ledger(), asyncio.Lock(), 0, {"seen": {"deep": [0]}}

    @on_request("funds")
    async def funds() -> int:
        async with lock:
            return ledger.total()

    @on_request("book")
    def book(cents: int) -> int:
        if ledger.total() + cents < 0:
            raise ValueError("not enough funds")
        ledger.entries.append(cents)
        return ledger.total()

    @on_request("ticket")
    def ticket() -> int:
        nonlocal tickets
        tickets += 1
        return tickets

    @on_request("visit")
    def visit() -> int:
        history["seen"]["deep"][0] += 1
        return history["seen"]["deep"][0]

    @on_request("charge")
    async def charge_now() -> int:
        await charge(Payment(cents=9, id=uuid.UUID(int=0)))
        return 1

    await receive("card", Card)
    return (await receive("payment", Payment)).cents


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, charge, attempted, wallet) as client:
        yield client


def outcomes(client: Client, first: Attempt, retry: Attempt | None = None) -> list[object]:
    """Executes the two attempts of a task, and returns their results or the texts of their errors."""
    ATTEMPTS[:] = first, retry or first
    OUTCOMES.clear()
    CHARGES.clear()
    client.run_task(attempted).result(timeout=DEADLINE_SECONDS)
    return OUTCOMES


def pay(client: Client, payment: Any) -> None:
    client.run_task(charge, payment).result(timeout=DEADLINE_SECONDS)


def test_a_generated_default_stops_the_retry_instead_of_paying_again(client: Client) -> None:
    """04/E-7005"""
    first, retry = outcomes(client, lambda client: pay(client, Payment(cents=5)))
    assert (first, CHARGES) == (None, [5])
    assert "with the same call, but with another default or secret in payment. Give it" in str(retry)


def test_a_retry_with_other_given_values_makes_another_call(client: Client) -> None:
    """04/E-7005"""
    unpaid = [Payment(cents=5, id=uuid.uuid4(), labels=set("abc")) for _ in range(2)]
    outcomes(client, lambda client: pay(client, unpaid[0]), lambda client: [pay(client, it) for it in unpaid[::-1]])
    assert CHARGES == [5, 5]


def test_many_starts_follow_the_same_rules(client: Client) -> None:
    """04/E-7005"""

    def pay_all(client: Client) -> list[str]:
        starts = [client.task(charge).prepare(it) for it in (Payment(cents=1, id=uuid.UUID(int=1)), Payment(cents=2))]
        started = client.start_many(starts, return_exceptions=True)
        return [type(it).__name__ if isinstance(it, Exception) else it.wait(DEADLINE_SECONDS) for it in started]

    assert outcomes(client, pay_all) == [["COMPLETED", "COMPLETED"], ["COMPLETED", "InvalidRequest"]]
    assert sorted(CHARGES) == [1, 2]


def test_a_generated_default_in_an_event_stops_the_retry(client: Client) -> None:
    """04/E-7005"""
    run = client.start(wallet)
    _, retry = outcomes(client, lambda client: client.run(run.id).send_event("payment", Payment(cents=5)))
    assert "An earlier attempt of this task has sent the event payment with another default" in str(retry)


@pytest.mark.parametrize("by_key", [False, True])
def test_the_id_of_an_event_stands_for_its_secret(client: Client, by_key: bool) -> None:
    """09/E-6314"""
    run = client.start(wallet, key=(key := uuid.uuid4().hex))
    receiver = client.run(key=key) if by_key else run
    assert receiver.send_event("card", Card(number=SecretStr("4111")), event_id="once")
    assert not receiver.send_event("card", Card(number=SecretStr("4111")), event_id="once")
    with pytest.raises(InvalidRequest, match="This id has already sent an event with other content"):
        receiver.send_event("card", Card(number=SecretStr("5500")), event_id="once")


def test_a_retry_asks_a_question_again(client: Client) -> None:
    """09/E-7006"""
    run = client.start(wallet)

    def ask_and_top_up(client: Client) -> list[int]:
        polled = [client.run(run.id).request("funds") for _ in range(2)]
        client.run(run.id).request("book", 50)
        return polled

    assert outcomes(client, ask_and_top_up) == [[0, 0], [50, 50]]
    assert run.request("funds") == 50


@pytest.mark.parametrize("name", ["ticket", "visit", "charge"])
def test_a_retry_repeats_no_request_that_has_had_an_effect(client: Client, name: str) -> None:
    """09/E-7006"""
    run = client.start(wallet)
    assert outcomes(client, lambda client: client.run(run.id).request(name)) == [1, 1]
    assert ([9] if name == "charge" else []) == CHARGES


def test_a_retry_finds_the_request_that_has_succeeded_after_a_refusal(client: Client) -> None:
    """09/E-7006"""
    run = client.start(wallet)

    def withdraw_after_a_refusal(client: Client) -> object:
        with pytest.raises(RequestFailed, match="not enough funds"):
            client.run(run.id).request("book", -10)
        client.run(run.id).request("book", 50)
        return client.run(run.id).request("book", -10)

    assert outcomes(client, withdraw_after_a_refusal, lambda client: client.run(run.id).request("book", -10)) == [
        40,
        40,
    ]
    assert run.request("funds") == 40


def test_a_retry_creates_no_second_schedule(client: Client) -> None:
    """04/E-7002"""
    first, retry = outcomes(client, lambda client: client.schedule(wallet, cron="0 0 29 2 *").id)
    assert first == retry
    assert [schedule.id for schedule in client.schedules(wallet)] == [first]


NEW_FIELDS: list[tuple[Any, Any]] = [(str, "EUR"), (int | None, None), (list[str], list), (Ledger, Ledger)]


@pytest.mark.parametrize(("annotation", "default"), NEW_FIELDS)
def test_a_field_that_a_release_adds_does_not_make_another_call(annotation: Any, default: Any) -> None:
    """04/E-7005"""
    given = {"default_factory" if callable(default) else "default": default}
    models = create_model("Fee", cents=int), create_model("Fee", cents=int, new=(annotation, Field(**given)))
    classes = [
        dataclasses.make_dataclass("Fee", [("cents", int), *more])
        for more in ([], [("new", annotation, dataclasses.field(**given))])
    ]
    for earlier, later in (models, classes):
        assert given_text([earlier(cents=5)]) == given_text([later(cents=5)]) != given_text([later(cents=6)])


def test_a_default_container_that_was_filled_makes_another_call() -> None:
    """04/E-7005"""
    filled = Payment(cents=5)
    filled.labels.add("urgent")
    assert given_text(filled) != given_text(Payment(cents=5))


def test_a_retry_gives_the_events_of_an_outbox_the_same_ids(client: Client) -> None:
    """04/E-7002"""

    def write_events(client: Client) -> list[str]:
        messages: list[Message] = []
        outbox = OutboxWriter(messages.append)
        for _ in range(2):
            outbox.send_event("payment", "order", 5)
        outbox.run("order").send_event("card", 5)
        return [message.id for message in messages]

    first, retry = outcomes(client, write_events)
    assert first == retry
    assert isinstance(first, list)
    assert len(set(first)) == 3
