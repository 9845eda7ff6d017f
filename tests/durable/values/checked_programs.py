"""Workflows whose values come from programs without their classes."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Literal

import pydantic.dataclasses
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, RootModel, field_validator, model_validator
from typing_extensions import TypedDict

from littlehorse.durable import ask, external_task, on_request, receive, task, workflow
from littlehorse.lh_struct import lh_struct_def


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
async def paired(pair: Pair, way: str = "", n: Annotated[int, AfterValidator(even)] = 0, rounds: int = 0) -> int:
    for _ in range(rounds):
        await halve(0)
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


@dataclass
class Charge:
    amount: Decimal


@dataclass
class Credit:
    amount: Decimal
    fee: Decimal = Decimal(0)
    risk_score: Annotated[int, Field(alias="risk")] = 0


@pydantic.dataclasses.dataclass
class Score:
    risk_score: int = Field(alias="riskScore")
    other_score: int = Field(0, alias="otherScore")


class Prepared(BaseModel):
    amount: Decimal

    @model_validator(mode="before")
    @classmethod
    def unchanged(cls, data: object) -> object:
        return data


@lh_struct_def(name="car")
class Car:
    make_name: str


@workflow
async def priced(prices: Annotated[set[Decimal], Field(min_length=2)]) -> int:
    return len(prices)


@task
async def book(entry: Charge | Credit, prices: list[Decimal]) -> str:
    return f"{entry} {sum(prices)}"


@workflow
async def booked(entry: Charge | Credit, score: Score | None = None, prepared: Prepared | None = None) -> str:
    return f"{await book(entry, [])} {score}"


@workflow
async def unread(pair: Pair) -> int:
    return await halve(2)


@workflow
async def fleet(cars: list[Car]) -> str:
    return cars[0].make_name


@workflow
async def with_locals() -> str:
    cap: Annotated[int, Field(le=5)] = 1
    line = Line(1)
    tries = 3
    await receive("go", bool)
    return f"{cap} {line.quantity} {tries}"


class Login(BaseModel):
    pin: Annotated[str, AfterValidator(lambda text: str(int(text)))]


@workflow(masked=["login"])
async def enrol() -> None:
    login = await ask(Login, group="clerks")
    assert login.pin


WORKFLOWS = [total, decide, decide_by_number, review, tolerant, costly, same_day, next_day, measured]
WORKFLOWS += [paired, assorted, by_number, booked, unread, fleet, with_locals, enrol, priced]
