"""What stays readable beside a secret, and what a deployment says about masks (01/MSK-3, MSK-8, 03/E-7164, E-7165)."""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pytest
from pydantic import BaseModel, Field, PrivateAttr, SecretStr

from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import Client, MaskedValue
from littlehorse.durable import CompileError, ask, deploy, emit, on_request, task, until, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import Server, World
from littlehorse.worker.calling.secret_settings import environment_secrets, is_secret_name
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS
from tests.support.earlier_rules import deploying_as_0_4_0

CARD = "4242424242424242"


class User(BaseModel):
    name: str
    password_hash: str = Field(default="", exclude=True)
    limit: Any = None
    _token: str = PrivateAttr(default="")


@dataclass
class Order:
    card: str
    city: str


@dataclass
class Unlock:
    pin: SecretStr
    reason: str


class CardError(Exception):
    def __init__(self, code: str) -> None:
        super().__init__(code)
        self.code = code


@task
async def load(name: str) -> User:
    user = User(name=name, password_hash="a hash of the password", limit=Decimal("9.50"))
    user._token = "a token of the user"
    return user


@task
async def greet(user: User) -> str:
    return f"Hello {user.name}"


@task
async def repeat(text: str) -> str:
    return text


@task
async def ship(order: Order) -> str:
    return order.city


@task(reveals=True, masked="card")
async def last_digits(card: str) -> str:
    return card[-4:]


@task(masked="card")
async def first_digits(card: str) -> str:
    return card[:4]


@task(retries=0)
async def charge(card: str, is_business: bool) -> None:
    raise LHTaskException("declined", "no funds", {"missing": 5}) if is_business else CardError("expired")


async def count(loop: Loop, prompt: str) -> str:
    return await loop.model(prompt, lambda: str(len(prompt)))


counter = DurableLoop(count)
open_counter = DurableLoop(count, name="open-count", reveals=True)


@workflow
async def greeting(name: str) -> str:
    return await greet(await load(name))


@workflow
async def user_of(name: str) -> User:
    return await load(name)


@workflow(masked="card")
async def recover(card: str, is_business: bool) -> str:
    try:
        await charge(card, is_business)
    except CardError as error:
        if error.code == "expired":
            return "ask for another card"
    except LHTaskException as error:
        if (error.message, error.content) == ("no funds", {"missing": 5}):
            return "ask for money"
    return "misread"


@workflow(masked="order.card")
async def deliver(order: Order) -> str:
    await emit("ordered", order)
    return await repeat(order.city)


@workflow(masked="card")
async def serve(card: str) -> None:
    asked = []

    @on_request("count")
    async def digits() -> str:
        return await last_digits(card)

    @on_request("card")
    def whole() -> str:
        asked.append(True)
        return card[1:]

    await until(lambda: bool(asked))


@workflow(masked="card")
async def counted(card: str) -> str:
    return await open_counter(card)  # type: ignore[no-any-return]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, greeting, user_of, recover, deliver, serve, counted, first_digits) as client:
        yield client


def test_the_other_fields_of_a_model_stay_readable(client: Client) -> None:
    assert client.start(greeting, "ada").result(timeout=DEADLINE_SECONDS) == "Hello ada"
    user = client.start(user_of, "ada").result(timeout=DEADLINE_SECONDS)
    assert (user.name, user.limit, user.password_hash, user._token) == ("ada", Decimal("9.50"), "", "")


@pytest.mark.parametrize(("is_business", "expected"), [(False, "ask for another card"), (True, "ask for money")])
def test_a_workflow_branches_on_a_masked_exception(client: Client, is_business: bool, expected: str) -> None:
    assert client.start(recover, CARD, is_business).result(timeout=DEADLINE_SECONDS) == expected


def test_the_other_fields_of_an_event_stay_readable(client: Client) -> None:
    run = client.start(deliver, Order(CARD, "Berlin"))
    assert run.result(timeout=DEADLINE_SECONDS) == "Berlin"
    assert [event.content for event in run.events()] == [{"card": "*****", "city": "Berlin"}]


def test_only_a_reply_with_a_secret_is_masked(client: Client) -> None:
    run = client.start(serve, CARD)
    assert run.request("count", timeout=DEADLINE_SECONDS) == "4242"
    with pytest.raises(MaskedValue, match="reveals=True"):
        run.request("card", timeout=DEADLINE_SECONDS)


def test_a_world_masks_the_same_replies() -> None:
    with World() as world:
        world.allow(last_digits)
        run = world.start(serve, CARD)
        assert run.request("count") == "4242"
        with pytest.raises(MaskedValue):
            run.request("card")


def test_a_job_and_an_agent_can_reveal(client: Client) -> None:
    assert client.run_task(last_digits, CARD).result(timeout=DEADLINE_SECONDS) == "4242"
    assert client.start(counted, CARD).result(timeout=DEADLINE_SECONDS) == "16"
    with pytest.raises(MaskedValue):
        client.run_task(first_digits, CARD).result(timeout=DEADLINE_SECONDS)


@workflow(masked="card")
async def through_task(card: str) -> str:
    return await repeat(card)


@workflow(masked="order.card")
async def through_field(order: Order) -> str:
    return await ship(order)


@workflow(masked="card")
async def through_agent(card: str) -> str:
    return await counter(card)  # type: ignore[no-any-return]


@pytest.mark.parametrize("definition", [through_task, through_field, through_agent], ids=lambda it: it.name)
def test_a_deployment_names_the_call_that_masks_a_result(definition: Any) -> None:
    lines, first = inspect.getsourcelines(definition.function)
    (warning,) = definition.compile().warnings
    assert re.search(rf'secrets.py:{first + len(lines) - 1}\. .* reveals=True\. Otherwise, add "return"', warning)


def test_a_version_of_an_earlier_release_keeps_its_readable_result(lh_server: Server) -> None:
    with deploying_as_0_4_0(), lh_server.workers(through_task), Client() as client:
        assert client.start(through_task, CARD).result(timeout=DEADLINE_SECONDS) == CARD
    with lh_server.workers(through_task), Client() as client, pytest.raises(MaskedValue):
        client.start(through_task, CARD).result(timeout=DEADLINE_SECONDS)


def test_a_deployment_says_nothing_about_readable_results() -> None:
    for definition in (greeting, recover, deliver, serve, counted):
        assert (definition.compile().warnings, definition.compile().shown_masks) == ((), ()), definition.name


@workflow(masked="order.card")
async def emits_field(order: Order) -> None:
    await emit("paid", order.card[-4:])


@workflow(masked="card")
async def quotes_error(card: str) -> None:
    try:
        await charge(card, False)
    except CardError as error:
        await ask(Order, group="clerks", notes=f"The card was refused: {error}")


@workflow
async def quotes_answer() -> None:
    form = await ask(Unlock, group="clerks")
    await emit("unlocked", form.reason)


@workflow(masked="pin")
async def from_input(text: str) -> None:
    pin = text.strip()
    await repeat(pin)


@workflow(masked="token")
async def from_child() -> None:
    token = await greeting("ada")
    await repeat(token)


@workflow(masked="card")
async def keys_child(card: str) -> None:
    await greeting.with_options(key=f"card-{card}")("ada")


REFUSALS = [
    (keys_child, "key of greeting becomes the id of its run, .* masked variable card"),
    (emits_field, "event .* gets the masked field card of order"),
    (quotes_error, "user task .* gets the masked error of charge"),
    (quotes_answer, "event .* gets the masked answer of"),
    (from_input, "pin comes from the readable input text: add text or text.FIELD to the option masked"),
    (from_child, 'token comes from the readable result of greeting: give greeting the option masked="return"'),
]


@pytest.mark.parametrize(("definition", "reason"), REFUSALS, ids=[it.name for it, _ in REFUSALS])
def test_a_deployment_refuses_a_secret_in_a_public_place(
    client: Client, lh_server_of_session: Server, definition: Any, reason: str
) -> None:
    with lh_server_of_session.redirect_clients(), pytest.raises(CompileError, match=reason):
        deploy(definition)


def test_a_task_cannot_reveal_a_masked_result() -> None:
    with pytest.raises(ValueError, match="cannot both reveal and mask"):
        task(reveals=True, masked="return")(repeat.function)


def test_names_of_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    assert all(map(is_secret_name, ("BANK_API_KEY", "PGPASSWORD", "github_token", "SMTP_PASS", "SECRET_KEY_BASE")))
    assert not any(map(is_secret_name, ("GIT_AUTHOR_NAME", "SSH_AUTH_SOCK", "TOKEN_URL", "KEYBOARD", "PWD", "API_URL")))
    monkeypatch.setenv("DATABASE_URL", "postgres://shop:correct%20horse@db/shop")
    assert [it for name, it in environment_secrets() if name == "DATABASE_URL"] == ["correct horse", "correct%20horse"]


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("POSTGRES_PASSWORD", "postgres"),
        ("BROKER_URL", "amqp://guest:password@broker"),
        ("SORT_KEY", "created_at"),
        ("JWT_TOKEN_ISSUER", "shop.example.com"),
        ("PASSWORD_RESET_TIMEOUT", "86400000"),
        ("AWS_ACCESS_KEY_ID", "AKIAIOSFODNN7EXAMPLE"),
    ],
)
def test_an_ordinary_setting_masks_nothing(name: str, value: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(name, value)
    assert name not in dict(environment_secrets())


STEP = repeat, os.getenv("NO_SUCH_REGION", "north")


@workflow
async def calls_from_a_table() -> str:
    return await STEP[0](STEP[1]) if os.getenv("BANK_API_KEY") else "no key"


def test_a_secret_of_the_environment_masks_no_unrelated_call(
    lh_server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The compiler cannot see where the argument of this call comes from."""
    monkeypatch.setenv("BANK_API_KEY", "sk-4f9a1c7e2b")
    with served(lh_server, calls_from_a_table) as client:
        assert client.start(calls_from_a_table).result(timeout=DEADLINE_SECONDS) == "north"
