"""Mistakes in the dependencies of an agent, and releases that rename their fields or those of its output."""

import asyncio
from dataclasses import dataclass
from decimal import Decimal
from functools import partial

import httpx
import pytest
from pydantic import AliasChoices, BaseModel, Field, create_model

from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import AsyncClient, InvalidRequest
from littlehorse.durable import deploy, workflow
from littlehorse.durable.deploying.registration import DeploymentError
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.agents.libraries import Shop
from tests.agents.runs import failure, in_event_loop, open_form, started
from tests.web.api.conftest import serving

pytestmark = pytest.mark.usefixtures("lh_server")


@dataclass
class Order:
    """The dependencies of an agent."""

    number: int
    fee: int = 0


class Quote(BaseModel):
    """The output of the first release, and its dependencies."""

    broker: str = "nobody"
    fee: int = 0


def quote_with(agency: object) -> type[BaseModel]:
    """Returns the class of a release that has renamed `broker`."""
    return create_model("Quote", agency=(str, agency), fee=(int, 0))


WITH_ALIAS = quote_with(Field("nobody", validation_alias=AliasChoices("agency", "broker")))
WITHOUT_ALIAS = quote_with("nobody")


async def show(loop: Loop, prompt: str) -> str:
    """Returns the fields that were given."""
    return str(loop.deps.model_dump(exclude_unset=True) if isinstance(loop.deps, BaseModel) else vars(loop.deps))


@pytest.mark.parametrize(("deps", "reason"), [({"number": 7, "fees": 3}, "typo of 'fee'"), ({"fee": 3}, "number")])
@in_event_loop
async def test_a_mistake_in_the_dependencies_starts_no_run(deps: object, reason: str) -> None:
    """11/E-6611."""
    with pytest.raises(InvalidRequest, match=reason):
        async with started(partial(DurableLoop, show, deps_type=Order), deps=deps):
            pass


@pytest.mark.parametrize(
    ("deps_type", "deps", "seen"),
    [(Order, {"number": "7", "colour": "red"}, {"number": 7, "fee": 0}), (Quote, {"fee": 3.0}, {"fee": 3})],
)
@in_event_loop
async def test_pydantic_still_reads_the_dependencies(deps_type: type, deps: object, seen: object) -> None:
    """11/E-6611: with its conversions, and without the defaults of the server."""
    async with started(partial(DurableLoop, show, deps_type=deps_type), deps=deps) as run:
        assert await run.result() == str(seen)


class Payment(BaseModel):
    """Dependencies that the server stores in another spelling."""

    amount: Decimal = Field(alias="euros")


def test_http_keeps_digits_and_recognises_a_repetition(lh_server: Server) -> None:
    """11/E-6611."""
    agent = DurableLoop(show, deps_type=Payment)
    with lh_server.workers(agent), serving(lh_server.address) as api:

        def start(euros: str) -> httpx.Response:
            body = f'{{"prompt": "Pay", "deps": {{"euros": {euros}}}}}'
            headers = {"Idempotency-Key": "once", "Content-Type": "application/json"}
            return api.post("/workflows/show/runs?wait=50", content=body, headers=headers)

        assert "1234567890123456.78" in start("1234567890123456.78").json()["result"]
        assert [start(euros).status_code for euros in ("1234567890123456.78", "5")] == [200, 422]


def quoter_of(quote: type[BaseModel], shop: Shop) -> DurableLoop:
    """Returns a release of an agent."""

    async def make_quote(loop: Loop, prompt: str) -> BaseModel:
        await loop.tool("book", {}, partial(shop.note, "booked"))
        return quote.model_validate(dict.fromkeys(("broker", "agency"), "north"))

    make_quote.__annotations__["return"] = quote
    return DurableLoop(make_quote, name="quoter")


quoter = quoter_of(Quote, Shop())


@workflow
async def find_broker() -> str:
    """Awaits the first release of the agent."""
    quote = await quoter("Quote")
    return quote.broker


@pytest.mark.parametrize("quote", [WITH_ALIAS, WITHOUT_ALIAS], ids=["with alias", "without alias"])
@in_event_loop
async def test_a_parent_gets_a_renamed_field_or_fails(quote: type[BaseModel]) -> None:
    """11/E-6610: no deployment has compared the releases, as for a caller in another application."""
    shop = Shop()
    await asyncio.to_thread(deploy, find_broker)
    async with Workers(quoter_of(quote, shop).tasks), AsyncClient() as client:
        run = await client.start(find_broker)
        if quote is WITH_ALIAS:
            assert await run.result() == "north"
        else:
            assert "would misread its output" in await failure(run)
    assert shop.effects == (["booked"] if quote is WITH_ALIAS else [])


@in_event_loop
async def test_a_deployment_keeps_the_dependencies_of_a_waiting_run() -> None:
    """11/E-6611."""

    async def wait(loop: Loop, prompt: str) -> str:
        await loop.approve("quote", {})
        return await show(loop, prompt)

    async with started(partial(DurableLoop, wait, deps_type=Quote), deps={"broker": "north"}) as run:
        await open_form(run)
        with pytest.raises(DeploymentError, match=r"deps\.broker"):
            await asyncio.to_thread(deploy, DurableLoop(wait, deps_type=WITHOUT_ALIAS))
        await asyncio.to_thread(deploy, DurableLoop(wait, deps_type=WITH_ALIAS))


@in_event_loop
async def test_a_newer_client_uses_the_names_of_the_deployed_agent() -> None:
    """11/E-6611."""
    newer = DurableLoop(show, deps_type=WITH_ALIAS)
    async with started(partial(DurableLoop, show, deps_type=Quote)), AsyncClient() as client:
        run = await client.start(newer, "Quote", WITH_ALIAS(agency="north"))
        assert "'broker': 'north'" in await run.result()
