"""Workflows whose values come from programs without their classes."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Literal

from pydantic import AfterValidator, BaseModel, ConfigDict, Field, RootModel, field_validator
from typing_extensions import TypedDict

from littlehorse.durable import ask, external_task, on_request, receive, task, workflow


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


def even(n: int) -> int:
    if n % 2:
        raise (KeyError if n == 5 else ValueError)("odd")
    return n


class Pair(BaseModel):
    n: Annotated[int, AfterValidator(even)]


@external_task(retries=0)
async def count_pairs() -> Pair: ...


@task
async def halve(n: Annotated[int, AfterValidator(even)]) -> int:
    return n // 2


@workflow
async def paired(pair: Pair, way: str = "", n: Annotated[int, AfterValidator(even)] = 0) -> int:
    if way == "task":
        pair = await count_pairs()
    elif way == "gather":
        pair, _ = await asyncio.gather(count_pairs(), asyncio.sleep(0))
    elif way == "skip":
        await count_pairs()
    elif way == "event":
        pair = await receive("pair", Pair)
    return pair.n + await halve(n)


class Size(TypedDict):
    width: int


class Tags(RootModel[list[int]]):
    pass


class Pay(BaseModel):
    kind: Literal["pay"] = "pay"


class Refund(BaseModel):
    kind: Literal["refund"] = "refund"


@workflow
async def assorted(
    size: Size | None = None,
    tags: Tags | None = None,
    order: Annotated[Pay | Refund, Field(discriminator="kind")] | None = None,
    names: dict[int, str] | None = None,
    rate: float | None = None,
) -> str:
    @on_request("resize")
    def resize(other: Size) -> None:
        pass

    await receive("go", bool)
    return repr([each for each in (size, tags, order, names, rate) if each is not None])


@task
async def by_number() -> dict[int, str]:
    return {1: "a"}


WORKFLOWS = [total, decide, decide_by_number, review, tolerant, costly, same_day, next_day, measured]
WORKFLOWS += [paired, assorted, by_number]
