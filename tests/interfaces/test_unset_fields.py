"""A field of a model that the caller did not set counts as omitted."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import anyio
import pytest
from pydantic import BaseModel, ConfigDict, Field, SecretStr, model_validator
from pydantic.alias_generators import to_camel

from littlehorse.client import AsyncClient
from littlehorse.durable import DirectRun, ask, workflow
from littlehorse.testing import Server, World
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.forms.conftest import open_task


class Claim(BaseModel):
    """A form with each kind of default."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, serialize_by_alias=True)
    approved: bool
    total_cents: int = 0
    tags: list[str] = []
    ticket: str = Field(default_factory=lambda: uuid4().hex)
    verdict: str = Field(default_factory=str)

    @model_validator(mode="after")
    def compute_verdict(self) -> "Claim":
        if not self.approved:
            object.__setattr__(self, "verdict", "refused")  # as in a frozen model, so the field stays unset
        return self


class Access(BaseModel):
    """A form whose answers are masked."""

    model_config = Claim.model_config
    password: SecretStr
    total_cents: int = 0


@dataclass
class Payment:
    """A form that cannot tell which fields were given."""

    total_cents: int = 0


PREFILL = {"total_cents": 4500, "tags": ["old"], "ticket": "T-1", "verdict": "open"}


@workflow
async def settle(is_prefilled: bool) -> dict[str, Any]:
    claim = await ask(Claim, group="office", prefill=PREFILL if is_prefilled else None)
    return claim.model_dump(by_alias=False, exclude={"approved"})


@workflow
async def pay() -> None:
    access = await ask(Access, group="office", prefill={"total_cents": 4500})
    assert (access.total_cents, access.password.get_secret_value()) == (4500, "key")
    assert await ask(Payment, group="office", prefill={"total_cents": 4500}) == Payment(0)


def cases() -> list[tuple[bool, Claim, dict[str, Any]]]:
    """Returns whether the form is prefilled, an answer, and what the workflow gets."""
    plain, appended, assigned = Claim(approved=True), Claim(approved=True), Claim(approved=True)
    appended.tags.append("new")
    assigned.total_cents = 0
    return [
        (True, plain, PREFILL),
        (True, Claim(approved=True, total_cents=0, ticket="T-2"), PREFILL | {"total_cents": 0, "ticket": "T-2"}),
        (True, assigned, PREFILL | {"total_cents": 0}),
        (True, appended, PREFILL | {"tags": ["new"]}),
        (True, Claim(approved=False), PREFILL | {"verdict": "refused"}),
        (False, plain, {"total_cents": 0, "tags": [], "ticket": plain.ticket, "verdict": ""}),
    ]


def test_unset_fields_keep_their_prefill(lh_server: Server) -> None:
    """06/E-5320: the answer can be repeated."""
    with served(lh_server, settle) as client:
        for is_prefilled, answer, expected in cases():
            task = open_task(run := client.start(settle, is_prefilled))
            task.complete("ada", answer)
            task.complete("ada", answer)
            assert run.result(timeout=DEADLINE_SECONDS) == expected


def test_unset_fields_keep_a_draft(lh_server: Server) -> None:
    """06/E-5320."""

    async def answer(id: str) -> None:
        async with AsyncClient() as client:
            task = await client.user_task(id)
            await task.save("ada", Claim(approved=True, total_cents=7))
            await task.save("ada", Claim(approved=True, ticket="T-2"))
            assert task.answers == {"approved": True, "totalCents": 7, "ticket": "T-2"}
            await task.complete("ada", Claim(approved=True))

    with served(lh_server, settle) as client:
        anyio.run(answer, open_task(run := client.start(settle, False)).id)
        assert run.result(timeout=DEADLINE_SECONDS) == {"total_cents": 7, "tags": [], "ticket": "T-2", "verdict": ""}


def test_a_masked_model_omits_fields_and_a_dataclass_does_not(lh_server: Server) -> None:
    """06/E-5320."""
    with served(lh_server, pay) as client:
        run = client.start(pay)
        for answer in (Access(password=SecretStr("key")), Payment()):
            open_task(run).complete("ada", answer)
        assert run.wait(timeout=DEADLINE_SECONDS) == "COMPLETED"


def in_world(definition: Any, inputs: list[object], *answers: object) -> object:
    with World() as world:
        run = world.start(definition, *inputs)
        for answer in answers:
            run.answer(answer)
        return run.result()


def planned_in_world(definition: Any, inputs: list[object], *answers: object) -> object:
    with World() as world:
        for answer in answers:
            world.answer(answer)
        return world.run(definition, *inputs).result()


def directly(definition: Any, inputs: list[object], *answers: object) -> object:
    async def call() -> object:
        run = DirectRun(definition(*inputs))
        for answer in answers:
            run.answer(answer)
        return await run.result()

    return anyio.run(call)


@pytest.mark.parametrize("result_of", [in_world, planned_in_world, directly])
def test_unset_fields_keep_their_prefill_without_a_server(result_of: Callable[..., object]) -> None:
    """06/E-5320."""
    for is_prefilled, answer, expected in cases():
        assert result_of(settle, [is_prefilled], answer) == expected
    assert result_of(pay, [], Access(password=SecretStr("key")), Payment()) is None
