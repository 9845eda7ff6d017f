"""Python workflows of four common shapes, for the gallery and tests: a saga, an import, an agent and a fan-out."""

from __future__ import annotations

import asyncio
import logging
from contextlib import AsyncExitStack
from dataclasses import dataclass
from decimal import Decimal

from littlehorse.client import Client as SdkClient
from littlehorse.durable import Backoff, ask, each, task, workflow
from littlehorse.durable.deployment import Deployment
from tests.support.driver import Client, eventually

log = logging.getLogger(__name__)
log.setLevel(logging.INFO)

PAGES, PAGE_SIZE = 4, 10
BROKEN_PRODUCT = 17
RECIPIENTS = 300
BOUNCING = 211


@dataclass
class Traveller:
    name: str
    email: str


@dataclass
class Trip:
    number: str
    traveller: Traveller
    cities: list[str]
    price: Decimal


@task
async def book_flight(city: str) -> str:
    await asyncio.sleep(0.12)
    return f"LH-{len(city)}07"


@task
async def book_hotel(city: str) -> str:
    await asyncio.sleep(0.2)
    return f"Hotel {city}"


@task
async def cancel_booking(booking: str) -> None:
    await asyncio.sleep(0.05)


@task(retries=2, backoff=Backoff(initial=0.1))
async def take_payment(price: Decimal) -> str:
    log.info("asking the bank for %s", price)
    await asyncio.sleep(0.08)
    raise ConnectionError("the bank has answered with 503")


async def book_city(city: str, undo: AsyncExitStack) -> None:
    for booking in await asyncio.gather(book_flight(city), book_hotel(city)):
        undo.push_async_callback(cancel, booking)


async def cancel(booking: str) -> None:
    log.warning("cancelling %s", booking)
    await cancel_booking(booking)


@workflow(searchable=["trip.number", "trip.traveller.email"])
async def book_trip(trip: Trip) -> str:
    async with AsyncExitStack() as undo:
        for city in trip.cities:
            await book_city(city, undo)
        receipt = await take_payment(trip.price)
        undo.pop_all()
    return receipt


@task
async def fetch_page(page: int) -> list[int]:
    await asyncio.sleep(0.15)
    return list(range(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)) if page < PAGES else []


@task
async def fetch_price(product: int) -> Decimal:
    await asyncio.sleep(0.03 + product % 4 / 50)
    if product == BROKEN_PRODUCT:
        raise ValueError(f"product {product} has no price")
    return Decimal(product) + Decimal("0.99")


@task
async def save_product(product: int, price: Decimal) -> None:
    log.info("\x1b[32msaved\x1b[0m product %s", product)


async def import_product(product: int) -> bool:
    try:
        await save_product(product, await fetch_price(product))
    except ValueError as error:
        log.warning("skipped: %s", error)
        return False
    return True


@workflow
async def import_catalog(supplier: str, page: int = 0) -> int:
    imported = 0
    while products := await fetch_page(page):
        imported += sum(await each(map(import_product, products), at_once=4))
        log.info("page %s is done", page)
        page += 1
    return imported


@dataclass
class Approval:
    """The assistant wants to send this refund. Check the order before you agree."""

    is_approved: bool
    comment: str = ""


@task
async def ask_model(history: list[str]) -> list[str]:
    await asyncio.sleep(0.3)
    return [["find-order", "read-policy"], ["check-delivery"], ["refund"]][len(history) // 2]


@task
async def call_tool(name: str) -> str:
    await asyncio.sleep(0.1)
    return f"{name}: ok"


async def use_tool(name: str) -> str:
    if name == "refund" and not (await ask(Approval, group="support")).is_approved:
        return "refused"
    return await call_tool(name)


@workflow
async def support_agent(question: str) -> str:
    history = [question]
    while "refund: ok" not in history:
        tools = await ask_model(history)
        log.info("the model wants %s", tools)
        history += await asyncio.gather(*(use_tool(name) for name in tools))
    return history[-1]


@task
async def send_invoice(customer: int) -> None:
    await asyncio.sleep(0.01)
    if customer == BOUNCING:
        raise ConnectionError(f"the mail server of customer {customer} has refused the message")


@workflow
async def send_invoices(month: str, customers: int) -> None:
    await asyncio.gather(*(send_invoice(customer) for customer in range(customers)))


TRIP = Trip("T-2041", Traveller("Ada Lovelace", "ada@example.com"), ["Lisbon", "Porto"], Decimal("1290.00"))


def run_programs(client: Client) -> None:
    """Leaves the runs `saga`, `import`, `agent` and `fan-out`. The agent waits for a person."""
    deployment = Deployment([book_trip, import_catalog, support_agent, send_invoices])
    deployment.register(client.config)
    for name, function in deployment.task_functions().items():
        client.serve(name, function)
    with SdkClient(client.config) as sdk:
        agent = sdk.start(support_agent, "Where is my refund?", key="agent")
        runs = [
            sdk.start(book_trip, TRIP, key="saga"),
            sdk.start(import_catalog, "Acme", key="import"),
            sdk.start(send_invoices, "2026-09", RECIPIENTS, key="fan-out"),
        ]
        for run in runs:
            run.wait()
        eventually(lambda: list(agent.user_tasks()), "the agent asks")
