"""Defines the classes, functions and tasks that the compared workflows use."""

from collections import defaultdict
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from typing import Any, NamedTuple, Self, TypedDict

from pydantic import BaseModel, Field

from littlehorse.durable import task
from littlehorse.exceptions import LHTaskException

CALLS: defaultdict[str, list[str]] = defaultdict(list)
"""What the tasks of each execution have logged."""

PRICES = {"tea": 3, "cake": 5}


class Bad(Exception): ...


class Worse(Bad): ...


class Declined(Exception):
    def __init__(self, card: str, code: int) -> None:
        super().__init__(f"{card} was declined")
        self.code = code


class Size(Enum):
    SMALL = "s"
    LARGE = "l"

    @property
    def litres(self) -> float:
        return 0.3 if self is Size.SMALL else 0.5


class Level(IntEnum):
    OFF = 0
    HIGH = 2


class Stage(StrEnum):
    NEW = "new"
    PAID = "paid"


@dataclass
class Box:
    n: int
    x: float = 2.0
    tags: list[str] = field(default_factory=list)
    note: str | None = None

    def label(self, prefix: str) -> str:
        return f"{prefix}{self.n}"

    def tag(self, text: str) -> int:
        self.tags.append(text)
        return len(self.tags)

    @classmethod
    def empty(cls) -> Self:
        return cls(0)

    async def checked(self) -> int:
        return await check(self.n)


@dataclass(frozen=True)
class Price:
    amount: Decimal
    day: date

    def __post_init__(self) -> None:
        if self.amount < 0:
            raise ValueError("a price cannot be negative")


@dataclass
class Card:
    number: str


@dataclass
class Voucher:
    code: str
    cents: int


class Point(NamedTuple):
    x: int
    y: int = 0


class Address(TypedDict):
    city: str
    zip: int


class Account(BaseModel):
    owner: str
    balance: int = Field(0, ge=0)
    boxes: list[int] = []


@task
async def log(lane: str, text: str) -> None:
    CALLS[lane].append(text)


@task
async def check(n: int) -> int:
    errors = {2: Bad("two is bad"), 3: Worse("three is worse"), 4: ValueError("four"), 5: Declined("visa", 51)}
    if n in errors:
        raise errors[n]
    if n == 6:
        raise LHTaskException("sold-out", "nothing is left")
    return n * 10


@task
async def box() -> Box:
    return Box(1234567, 2.0, ["a", "b"])


@task
async def join(tags: list[str], separator: str = "+") -> str:
    return separator.join(tags)


@task
async def payment(kind: str) -> Card | Voucher | None:
    return {"card": Card("4111"), "voucher": Voucher("free", 500)}.get(kind)


@task
async def either(value: int | str) -> int | str:
    return str(value) if isinstance(value, int) else len(value)


@task
async def document() -> dict[str, Any]:
    return {"id": 7, "name": "Zoë", "scores": [1, 2.5], "owner": {"city": "Bern"}, "gone": None, "$python": 1}


@task
async def containers(days: dict[date, list[float]], names: set[str], grid: list[list[int]], raw: bytes) -> str:
    return repr((days, sorted(names), grid, raw))


@task
async def totals() -> dict[int, Decimal]:
    return {2: Decimal("1.10"), -1: Decimal(3)}


@task
async def next_year(moment: datetime) -> datetime:
    return moment.replace(year=moment.year + 1)


def halve(n: int) -> int:
    if n % 2:
        raise Bad(f"{n} is odd")
    return n // 2


def fill(numbers: list[int], count: int) -> None:
    numbers.extend(range(count))
