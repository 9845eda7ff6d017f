"""Defines the types and the steps of the realistic workflows, so that every system executes the same functions."""

import asyncio
from decimal import Decimal
from typing import TYPE_CHECKING

from pydantic import BaseModel

from bench.peers.programs.variant import HAS_RICH_MODELS, HAS_WAITING_TASKS, WAIT_SECONDS

AGENT_TURNS = 10
"""An agent calls this many tools, and its model once more."""
BATCH_RECORDS = 1_000
BATCH_AT_ONCE = 50
FAN_OUT_HELPERS = 100


class Line(BaseModel):
    """A line of an order."""

    sku: str
    quantity: int
    price: Decimal


class Order(BaseModel):
    """The input of the real order."""

    number: int
    customer: str
    lines: list[Line]
    discount: Decimal


if HAS_RICH_MODELS and not TYPE_CHECKING:
    from bench.peers.programs.rich_models import Line, Order


class Message(BaseModel):
    """A message of an agent's conversation. One of the model may ask for a tool."""

    role: str
    text: str
    tool: str | None = None


class Record(BaseModel):
    """A record of a batch."""

    number: int
    email: str
    cents: int


class Page(BaseModel):
    """The records of a batch."""

    records: list[Record]


def new_order(number: int) -> Order:
    """Returns an order of three lines, whose total is 100.00 before its discount."""
    lines = [
        Line(sku="keyboard", quantity=1, price=Decimal("59.90")),
        Line(sku="cable", quantity=3, price=Decimal("4.50")),
        Line(sku="mouse", quantity=2, price=Decimal("13.30")),
    ]
    return Order(number=number, customer=f"customer-{number}@example.com", lines=lines, discount=Decimal("0.10"))


async def reserve(order: Order) -> str:
    """Reserves the goods."""
    if HAS_WAITING_TASKS:
        await asyncio.sleep(WAIT_SECONDS)
    return f"reservation-{order.number}"


async def release(reservation: str) -> None:
    """Compensates `reserve`."""


async def charge(customer: str, amount: Decimal) -> str:
    """Takes the payment."""
    if HAS_WAITING_TASKS:
        await asyncio.sleep(WAIT_SECONDS)
    return f"receipt of {amount:.2f} for {customer}"


async def ship(order: Order, reservation: str) -> str:
    """Returns a tracking number."""
    if HAS_WAITING_TASKS:
        await asyncio.sleep(WAIT_SECONDS)
    return f"parcel-{order.number}"


async def send_mail(customer: str, receipt: str) -> None:
    """Sends the receipt."""
    if HAS_WAITING_TASKS:
        await asyncio.sleep(WAIT_SECONDS)


async def book(number: int, amount: Decimal) -> str:
    """Enters the sale in the ledger."""
    if HAS_WAITING_TASKS:
        await asyncio.sleep(WAIT_SECONDS)
    return f"entry-{number}"


async def ask_model(messages: list[Message]) -> Message:
    """Asks for `AGENT_TURNS` tools, one at a time, and then answers."""
    if len(messages) > 2 * AGENT_TURNS:
        return Message(role="assistant", text=f"{messages[0].text}: answered after {len(messages)} messages")
    return Message(role="assistant", text=f"look up part {len(messages)}", tool="search")


async def call_tool(tool: str, query: str) -> str:
    """Returns some 300 bytes."""
    return f"{tool} found this for '{query}'. " * 8


async def read_page(first: int) -> Page:
    """Returns the records of a batch."""
    numbers = range(first, first + BATCH_RECORDS)
    return Page(records=[Record(number=it, email=f"user-{it}@example.com", cents=100) for it in numbers])


async def read_record(number: int) -> Record:
    """Returns a single record."""
    return Record(number=number, email=f"user-{number}@example.com", cents=100)


async def import_record(record: Record) -> int:
    """Returns the imported amount."""
    return record.cents
