"""A corrected variable reaches the retry of a failed task, also if only a worker can read the workflow's inputs."""

import uuid
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from pydantic import BaseModel, Field, field_validator

from littlehorse.client import Client, RunFailed
from littlehorse.durable import task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served

SECONDS = 60
WRONG, RIGHT = "DE00", "DE89"


class Checked(BaseModel):
    iban: str

    @field_validator("iban")
    @classmethod
    def in_capitals(cls, iban: str) -> str:
        return iban.upper()


class Numbered(BaseModel):
    iban: str
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


@task(reveals=True)
def pay(iban: str) -> str:
    if iban == WRONG:
        raise LookupError("no such account")
    return iban


@task
def pay_to(account: Checked) -> str:
    if account.iban == WRONG:
        raise LookupError("no such account")
    return account.iban


@workflow
async def field_of_a_model(account: Checked) -> str:
    return await pay(account.iban)


@workflow
async def whole_model(account: Checked) -> str:
    return await pay_to(account)


@workflow
async def generated_default(account: Numbered) -> str:
    return await pay(account.iban)


@workflow
async def beside_a_model(account: str, other: Checked) -> str:
    return await pay(account)


@workflow
async def beside_a_counter(account: str, other: Counter[str]) -> str:
    return await pay(account)


@workflow(masked=["pin"])
async def beside_a_hidden_default(account: str, pin: str = "1234") -> str:
    return await pay(account)


CASES: list[tuple[Any, tuple[object, ...], object]] = [
    (field_of_a_model, (Checked(iban=WRONG),), {"iban": "de89"}),
    (whole_model, (Checked(iban=WRONG),), {"iban": "de89"}),
    (generated_default, (Numbered(iban=WRONG),), Numbered(iban=RIGHT)),
    (beside_a_model, (WRONG, Checked(iban="other")), RIGHT),
    (beside_a_counter, (WRONG, Counter("ab")), RIGHT),
    (beside_a_hidden_default, (WRONG,), RIGHT),
]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, *(case[0] for case in CASES)) as client:
        yield client


@pytest.mark.parametrize(("main", "inputs", "corrected"), CASES, ids=[case[0].name for case in CASES])
def test_the_retry_gets_the_corrected_value(
    client: Client, main: Any, inputs: tuple[object, ...], corrected: object
) -> None:
    """03/E-752"""
    run = client.start(main, *inputs)
    with pytest.raises(RunFailed, match="no such account"):
        run.result(timeout=SECONDS)
    run.set_variable("account", corrected)
    run.rescue()
    assert run.result(timeout=SECONDS) == RIGHT
