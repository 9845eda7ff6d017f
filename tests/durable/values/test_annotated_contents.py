"""A validator in `Annotated` checks events, requests and answers, as it checks inputs (03/E-1355)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator

from littlehorse.client import Client, RequestFailed, RunFailed
from littlehorse.durable import ask, on_request, receive, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS, eventually


def check_iban(text: str) -> str:
    if not text.startswith("DE"):
        raise ValueError("no IBAN")
    return text


Iban = Annotated[str, AfterValidator(check_iban)]


@dataclass
class Account:
    iban: Iban


@workflow
async def takes_iban() -> str:
    return await receive("iban", Iban)


@workflow
async def takes_account() -> str:
    return (await receive("account", Account)).iban


@workflow
async def asks_for_account() -> str:
    return (await ask(Account, group="clerks")).iban


@workflow
async def replies() -> None:
    @on_request("check")
    def check(iban: Iban) -> str:
        return iban

    await receive("end", bool)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with served(lh_server, takes_iban, takes_account, asks_for_account, replies) as opened:
        yield opened


@pytest.mark.parametrize(
    ("definition", "event", "content"), [(takes_iban, "iban", str), (takes_account, "account", lambda it: {"iban": it})]
)
def test_an_event_is_checked(client: Client, definition: Any, event: str, content: Any) -> None:
    valid, invalid = client.start(definition), client.start(definition)
    valid.send_event(event, content("DE12"))
    invalid.send_event(event, content("garbage"))
    assert valid.result(timeout=DEADLINE_SECONDS) == "DE12"
    with pytest.raises(RunFailed, match="no IBAN"):
        invalid.result(timeout=DEADLINE_SECONDS)


def test_a_form_returns_to_its_author(client: Client) -> None:
    run = client.start(asks_for_account)
    for iban in ("garbage", "DE12"):
        [form] = eventually(lambda: [it for it in run.user_tasks() if it.is_open], "the form is open")
        form.complete("ann", {"iban": iban})
    assert run.result(timeout=DEADLINE_SECONDS) == "DE12"


def test_a_request_is_checked(client: Client) -> None:
    run = client.start(replies)
    assert run.request("check", "DE12", timeout=DEADLINE_SECONDS) == "DE12"
    with pytest.raises(RequestFailed, match="no IBAN"):
        run.request("check", "garbage", timeout=DEADLINE_SECONDS)
