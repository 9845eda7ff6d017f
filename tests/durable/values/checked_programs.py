"""Workflows whose values come from programs without their classes."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Literal

from pydantic import BaseModel, ConfigDict, Field, field_validator

from littlehorse.durable import ask, external_task, receive, task, workflow


@dataclass
class Line:
    quantity: Annotated[int, Field(ge=1)]
    unit_price: Decimal = Decimal(0)


@dataclass
class Order:
    lines: list[Line]
    stock: dict[str, int] = field(default_factory=dict)


@workflow
async def total(order: Order) -> str:
    return str(sum(line.quantity * line.unit_price for line in order.lines))


@external_task(retries=1)
async def screen() -> Literal["clean", "fraud"]: ...


@workflow
async def decide() -> str:
    verdict = await screen()
    decision = await receive("decision", Literal["approve", "reject"])
    return f"{verdict} {decision}"


@workflow
async def decide_by_number() -> int:
    return await receive("decision", int)


@dataclass
class Review:
    reason: str
    score: int = 3


@workflow
async def review() -> int:
    return (await ask(Review, group="clerks")).score


class Tagged(BaseModel):
    tags: list[str]
    note: str | None = None

    @field_validator("tags", mode="before")
    @classmethod
    def split(cls, value: object) -> object:
        return value.split(",") if isinstance(value, str) else value

    @field_validator("note")
    @classmethod
    def trim(cls, value: str) -> str:
        return value.strip()


@task
async def careless() -> Line:
    return Line(quantity=None)  # type: ignore[arg-type]


@workflow
async def tolerant(tagged: Tagged, limit: Decimal = Decimal("Infinity")) -> str:
    return f"{tagged.tags} {limit} {(await careless()).quantity}"


class Left(BaseModel):
    inner: Left | Right | None = None
    left: int = 0


class Right(BaseModel):
    inner: Left | Right | None = None
    right: int = 0


class Costly(BaseModel):
    model_config = ConfigDict(extra="forbid")
    tree: Left | None = None
    nested: str = Field("a", pattern="^(a+)+$")
    wide: str = Field("a", pattern="(a?){1000}$")


@workflow
async def costly(value: Costly) -> None:
    pass


@task
async def ordered_at() -> datetime:
    return datetime(2030, 1, 1, tzinfo=UTC)


@task
async def sizes(words: list[Literal["tea", "milk"]]) -> dict[str, int]:
    return {word: len(word) for word in words}


@workflow
async def same_day() -> datetime:
    return await ordered_at()


@workflow
async def next_day() -> datetime:
    return await ordered_at() + timedelta(days=1)


@workflow
async def measured(words: list[Literal["tea", "milk"]]) -> dict[str, int]:
    return await sizes(words)


def price_of(prices: dict, article: int) -> str:  # type: ignore[type-arg]
    return repr(prices.get(article))


WORKFLOWS = [total, decide, decide_by_number, review, tolerant, costly, same_day, next_day, measured]
