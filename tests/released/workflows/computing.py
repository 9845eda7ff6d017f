"""Workflows without branches or waits. Together they use every kind of operation that a `python-step` executes."""

import base64
import dataclasses
import json
import logging
import math
import random
import re
import statistics
import uuid
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any

from pydantic import BaseModel

from littlehorse.durable import task, workflow
from tests.released.workflows import tariffs
from tests.released.workflows.tariffs import Tariff
from tests.released.workflows.tariffs import postage as shipping_cost

logger = logging.getLogger(__name__)


class Tier(Enum):
    """The class of a customer."""

    BASIC = "basic"
    GOLD = "gold"


@dataclass
class Invoice:
    """A record with values that JSON lacks, and every kind of method."""

    amount: Decimal
    issued: datetime
    tier: Tier = Tier.BASIC
    tags: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        if self.amount < 0:
            raise ValueError("a negative amount")

    @property
    def due(self) -> date:
        """The last day to pay."""
        return self.issued.date() + timedelta(days=30)

    @classmethod
    def of_cents(cls, cents: int, issued: datetime) -> "Invoice":
        """Creates an invoice."""
        return cls(Decimal(cents) / 100, issued)

    @staticmethod
    def currency() -> str:
        """Returns the currency of all invoices."""
        return "EUR"

    def share(self, people: int) -> Decimal:
        """Returns what each person pays."""
        return self.amount / people

    def add_tag(self, tag: str) -> None:
        """Changes the invoice."""
        self.tags.append(tag)


class Customer(BaseModel):
    """A Pydantic model."""

    name: str
    credit: Decimal


class OverLimit(Exception):
    """An exception that builds its own message."""

    def __init__(self, excess: int) -> None:
        super().__init__(f"{excess} too many")
        self.excess = excess


def fee(cents: int) -> int:
    """Has the same name as a function in `tariffs.py`."""
    return cents + 1


def require_at_most(count: int, limit: int) -> None:
    """Raises OverLimit."""
    if count > limit:
        raise OverLimit(count - limit)


def first_rate(cents: int) -> int:
    """Only the first version of `quote` uses it."""
    return cents * 2


def second_rate(cents: int) -> int:
    """Only the second version of `quote` uses it."""
    return cents * 3


@task
async def book(invoice: Invoice) -> Invoice:
    """Returns a changed record."""
    return dataclasses.replace(invoice, tier=Tier.GOLD)


@task
async def describe(amount: Decimal, at: datetime, details: dict[str, Any]) -> str:
    """Takes types to which its arguments must be converted."""
    return f"{amount} {at.day} {details}"


@workflow
async def functions(cents: int) -> str:
    """Calls functions of the program, and logs."""
    own, other = fee(cents), tariffs.fee(cents)
    postage = shipping_cost(cents, is_express=True)
    logger.info("postage of %d", postage)
    taxed = Tariff(20).applied_to(Decimal(cents))
    return f"{own} {other} {postage} {taxed}"


@workflow
async def exceptions(count: int) -> list[str]:
    """Catches the exceptions of a function, of the library and of a `raise`."""
    caught = []
    try:
        require_at_most(count, 3)
    except OverLimit as error:
        caught.append(f"{error}: {error.excess}")
    try:
        math.sqrt(-count)
    except ValueError as error:
        caught.append(type(error).__name__)
    try:
        raise OverLimit(count)
    except OverLimit as error:
        logger.warning("caught %s", error)
        caught.append(str(error))
    return caught


@workflow
async def methods(cents: int, issued: datetime) -> Invoice:
    """Uses the methods and the property of a record."""
    invoice = Invoice(Invoice.of_cents(cents, issued).amount, issued)
    invoice.add_tag(Invoice.currency())
    invoice.add_tag(invoice.due.isoformat())
    return await book(Invoice(invoice.share(4), invoice.issued + timedelta(hours=36), tags=invoice.tags))


@workflow
async def models(customer: Customer) -> str:
    """Computes with a Pydantic model and with `Decimal`."""
    customer.credit += Decimal("0.25")
    renamed = Customer(name=customer.name.title(), credit=customer.credit.quantize(Decimal("0.1")))
    return renamed.model_dump_json()


@workflow
async def formats(price: float, issued: datetime, text: str) -> list[str]:
    """Formats and parses text."""
    return [
        f"{price:>10,.2f}|{issued:%d.%m.%Y}|{text!r}",
        "%05.1f" % price,  # noqa: UP031
        re.sub("[aeiou]", "_", text),
        base64.b64encode(text.encode()).decode(),
        json.dumps({"price": price}),
    ]


@workflow
async def containers(numbers: list[int], words: list[str]) -> str:
    """Changes, sorts and unpacks containers."""
    numbers.sort(reverse=True)
    numbers[1:3] = [7]
    first, *rest = numbers
    shortest = sorted(words, key=lambda word: len(word))[::2]
    return f"{first} {rest} {shortest} {sorted(set(words) - {'a'})} {statistics.median(numbers)}"


@workflow
async def conversions(prices: list[Decimal], issued: datetime) -> str:
    """Passes values that need a conversion or a check."""
    return await describe(sum(prices, Decimal(1)), issued + timedelta(days=1), {"count": len(prices), "tags": ["a"]})


@workflow
async def impure(sides: int) -> list[bool]:
    """Calls functions whose results differ between runs."""
    began, token, roll = datetime.now(UTC), uuid.uuid4(), random.randint(1, sides)
    print("rolled", roll)
    return [began.year > 2000, len(str(token)) == 36, 1 <= roll <= sides]


@workflow(name="quote")
async def first_quote(cents: int) -> str:
    """The first version of `quote`, which today's workers do not list."""
    return f"first {first_rate(cents):,}"


@workflow
async def quote(cents: int) -> str:
    """The second version."""
    return f"second {second_rate(cents):,}"
