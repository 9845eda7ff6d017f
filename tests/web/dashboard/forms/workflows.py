"""Python workflows whose inputs, events and forms have every kind of field."""

import asyncio
from dataclasses import dataclass, field
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Annotated, Literal

from pydantic import BaseModel, Field, field_validator, model_validator

from littlehorse.durable import ask, receive, task, workflow

REMINDERS: list[str] = []


class Speed(Enum):
    """A choice."""

    NORMAL = "normal"
    EXPRESS = "express"


@dataclass
class Line:
    """A record in a list."""

    item: str
    price: Decimal
    quantity: Annotated[int, Field(ge=1, le=99)] = 1


@dataclass
class Card:
    """A member of a union."""

    kind: Literal["card"]
    number: str


@dataclass
class Invoice:
    """The other member."""

    kind: Literal["invoice"]
    days: int = 30


@dataclass
class Order:
    """A record of containers."""

    day: date
    lines: list[Line]
    payment: Card | Invoice
    discount: int | None = 5
    labels: dict[str, int] = field(default_factory=dict)


class Review(BaseModel):
    """A form with a rule that no schema has."""

    decision: Literal["approve", "reject"]
    amount: Decimal = Field(title="Amount in euros", gt=0, decimal_places=3)
    due: date | None = Field(None, description="When it is paid")
    notify: bool = True
    lines: list[Line] = []
    reason: str = Field("", json_schema_extra={"multiline": True})

    @model_validator(mode="after")
    def _has_reason(self) -> "Review":
        if self.decision == "reject" and not self.reason:
            raise ValueError("a rejection needs a reason")
        return self


@dataclass
class Release:
    """A form that needs no input."""

    remark: str = ""
    discount: int = 15


@dataclass
class Signature:
    """A form with a required text, and a list that shortcuts read."""

    name: str
    copies: list[int] = field(default_factory=list)


@task
async def send_reminder(group: str) -> None:
    REMINDERS.append(group)
    raise ConnectionError("The mail server is down")


@workflow
async def ship(
    order: Order,
    mode: Literal["dry-run", "live"],
    speed: Speed = Speed.NORMAL,
    reference: int | str = 7,
    window: tuple[time, timedelta] | None = None,
    insured: float | None = 2.5,
) -> str:
    return repr((order, mode, speed, reference, window, insured))


@workflow
async def amend() -> str:
    return repr(await receive("amended", list[Line]))


@workflow
async def review(group: str) -> str:
    prefill = {"amount": Decimal("1.125"), "lines": [Line("tea", Decimal("9.90"))]}
    return repr(await ask(Review, group=group, notes="Claim 4711", prefill=prefill))


@dataclass
class Delivery:
    """A form whose lines differ only by their content."""

    lines: list[Line]
    remark: str = ""


@workflow
async def count_delivery(group: str) -> str:
    lines = [Line(item, Decimal(1), quantity) for quantity, item in enumerate("ABCD", 1)]
    answer = await ask(Delivery, group=group, prefill={"lines": lines})
    return " ".join([*(f"{line.item}={line.quantity}" for line in answer.lines), answer.remark]).strip()


@workflow
async def approve_twice() -> list[str]:
    return [await receive("opinion", str), await receive("opinion", str)]


@workflow
async def await_both() -> list[str]:
    return list(await asyncio.gather(receive("opinion", str), receive("verdict", str)))


@workflow
async def release(group: str, number: int) -> None:
    await ask(Release, group=group, notes=f"Payment {number}")


@workflow
async def sign(group: str) -> int:
    return len((await ask(Signature, group=group)).copies)


@workflow
async def remind(group: str) -> str:
    answer = await ask(
        Release,
        group=group,
        prefill=Release("urgent"),
        remind=lambda: send_reminder(group),
        remind_after=[0.01, 0.02, 3600],
    )
    return answer.remark


@dataclass
class Visit:
    """Agree on the day with the customer."""

    day: date


@workflow
async def visit() -> str:
    return (await ask(Visit, group="visitors")).day.isoformat()


class Position(BaseModel):
    """An item with a rule that no schema has."""

    unit_price: int

    @field_validator("unit_price")
    @classmethod
    def _is_round(cls, price: int) -> int:
        if price % 5:
            raise ValueError("round it to 5 cents; the till has no others")
        return price


class Offer(BaseModel):
    """A form with such items."""

    positions: list[Position]


@workflow
async def buy(needed_by: date, position: Position) -> list[int]:
    offer = await ask(Offer, group="buyers", prefill={"positions": [position, position]})
    return [each.unit_price for each in offer.positions]


ALL = [ship, amend, review, release, sign, remind, visit, count_delivery, approve_twice, await_both, buy]
