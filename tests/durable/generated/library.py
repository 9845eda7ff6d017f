"""Defines what generated programs use: types, exceptions, plain functions, and tasks that record their calls.

Each task takes a lane and a site. The lane names a sequence of calls whose order Python defines: an execution, or one
of its concurrent branches. The site numbers the call in the source. A task fails or not depending on these and on the
number of earlier calls, so it behaves alike in CPython and on a server.
"""

import zlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any

from pydantic import BaseModel

from littlehorse.durable import task


class _Calls:
    """The site and the argument of each call."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.by_lane = defaultdict[str, list[tuple[int, str]]](list)
        self.ordered: list[tuple[str, int, str]] = []
        self.failed = set[tuple[str, int]]()
        """The calls that have failed by themselves, by lane and index."""
        self.outages: dict[tuple[str, int], list[str]] = {}
        """The calls that fail without an effect, by lane and index. Each lists what its execution has done since."""


CALLS = _Calls()
CALLS_MAX = 200
"""Number of calls in a lane after which all fail."""
OUTAGE = "the service is down"
FAILURE_PERCENT = 3
RISKY_SITE_MIN = 1000
"""Calls from this site on fail in half of the cases; those with a negative site never do."""

LIMIT = 7
BIG = 2**53 + 1
"""The first integer that no float represents."""
RATE = 0.25
QUOTED = "a \"b\" 'c' \\ {0}\n"
PRIMES = [2, 3, 5, 7]
PRICES = {"a": 3, "tea": -4}


class Color(Enum):
    RED = "red"
    GREEN = "green"
    BLUE = "blue"


@dataclass
class Item:
    name: str
    count: int
    price: float = 1.5

    def label(self, prefix: str) -> str:
        return f"{prefix}:{self.name}"

    @property
    def is_empty(self) -> bool:
        return self.count == 0


@dataclass
class Order:
    first: Item
    sizes: list[int] = field(default_factory=list)
    color: Color = Color.RED
    discount: int | None = None
    total: Decimal = Decimal("0.50")


class Account(BaseModel):
    owner: str
    balance: int = 0


class PaymentError(Exception): ...


class CardDeclined(PaymentError): ...


class CardExpired(CardDeclined): ...


class SoldOut(LookupError): ...


class Throttled(PaymentError):
    def __init__(self, reason: str = "") -> None:
        super().__init__(f"throttled: {reason}")
        self.seconds = len(reason)


FAILURES = (
    PaymentError, CardDeclined, CardExpired, Throttled, SoldOut, ValueError, KeyError, RuntimeError, TimeoutError,
)  # fmt: skip


def clamp(value: int, low: int = -5, high: int = 5) -> int:
    return max(low, min(high, value))


def halve(value: int) -> int:
    if value % 4 == 3:
        raise ValueError(f"{value} has no half")
    return value // 2


def initials(words: list[str]) -> str:
    return "".join(word[:1] for word in words)


def grow_now(values: list[int]) -> None:
    values.append(1)


def same_now(values: list[int]) -> list[int]:
    return values


async def grow(values: list[int]) -> None:
    values.append(1)


async def same(values: list[int]) -> list[int]:
    return values


async def grow_each(*lists: list[int]) -> None:
    list(map(grow_now, lists))


async def spread(first: int, /, *others: int, **named: int) -> str:
    return f"{first} {others} {named}"


def chain_of(error: BaseException | None) -> list[Any]:
    """Describes an exception with its causes."""
    if error is None:
        return []
    return [repr(error), error.__suppress_context__, chain_of(error.__cause__), chain_of(error.__context__)]


class Ledger:
    """A plain class that awaits in its methods, as a context manager and as an iterator."""

    def __init__(self, lane: str, first: int, suppresses: bool = False) -> None:
        self.lane, self.entries, self.__suppresses = lane, [first], suppresses

    @property
    def total(self) -> int:
        return sum(self.entries)

    async def add(self, amount: int) -> int:
        self.entries.append(await pass_int(self.lane, -1, amount))
        return len(self.entries)

    async def add_twice(self, amount: int) -> int:
        return await self.add(amount) + await self.add(amount + 1)

    async def __aenter__(self) -> "Ledger":
        await self.add(0)
        return self

    async def __aexit__(self, cls: Any, error: Any, traceback: Any) -> bool:
        await note(self.lane, 1, f"{error!r} {self.entries}")
        return self.__suppresses and isinstance(error, Exception)

    def __aiter__(self) -> "Ledger":
        return self

    async def __anext__(self) -> int:
        if await self.add(1) > self.entries[0] + 1:
            raise StopAsyncIteration
        return self.total


@contextmanager
def noting(notes: list[str], suppresses: bool) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        notes.append(repr(error))
        if not suppresses:
            raise


@asynccontextmanager
async def leased(lane: str, suppresses: bool) -> AsyncIterator[int]:
    try:
        yield await pass_int(lane, -1, 1)
    except PaymentError as error:
        if not suppresses:
            raise SoldOut(await pass_str(lane, -1, str(error))) from error
    finally:
        await note(lane, 2, "released")


patient_task = task(timeout=3600, heartbeat_timeout=0)
"""Defines a task that does not fail only because the machine is busy."""


def _record(lane: str, site: int, value: object) -> None:
    calls = CALLS.by_lane[lane]
    if (lane, len(calls)) in CALLS.outages and not (events := CALLS.outages[lane, len(calls)]):
        events.append("outage")
        raise ConnectionAbortedError(OUTAGE)
    for (down, _), events in CALLS.outages.items():
        if events and f"{down}/".startswith(f"{lane}/"):  # in the branch of the outage, or in one around it
            events.append("call")
    calls.append((site, repr(value)))
    CALLS.ordered.append((lane, *calls[-1]))
    if len(calls) > CALLS_MAX:
        raise RuntimeError("too many calls")
    draw = zlib.crc32(f"{lane.partition(':')[2]} {site} {sum(call[0] == site for call in calls)}".encode())
    if site >= 0 and draw % 100 < (50 if site >= RISKY_SITE_MIN else FAILURE_PERCENT):
        CALLS.failed.add((lane, len(calls) - 1))
        raise FAILURES[draw // 100 % len(FAILURES)](("no", f"at site {site}: é", "", QUOTED)[draw // 1000 % 4])


@patient_task
async def note(lane: str, site: int, value: str) -> None:
    _record(lane, site, value)


@patient_task
async def pass_int(lane: str, site: int, value: int) -> int:
    _record(lane, site, value)
    return 3 - value


@patient_task
async def pass_float(lane: str, site: int, value: float) -> float:
    _record(lane, site, value)
    return -value


@patient_task
async def pass_str(lane: str, site: int, value: str) -> str:
    _record(lane, site, value)
    return value[::-1]


@patient_task
async def pass_bool(lane: str, site: int, value: bool) -> bool:
    _record(lane, site, value)
    return not value


@patient_task
async def pass_maybe(lane: str, site: int, value: int | None) -> int | None:
    _record(lane, site, value)
    return 0 if value is None else value if value % 2 else None


@patient_task
async def pass_color(lane: str, site: int, value: Color) -> Color:
    _record(lane, site, value)
    return Color.BLUE if value is Color.RED else Color.RED


@patient_task
async def pass_decimal(lane: str, site: int, value: Decimal) -> Decimal:
    _record(lane, site, value)
    return value + Decimal("0.10")


@patient_task
async def pass_ints(lane: str, site: int, value: list[int]) -> list[int]:
    _record(lane, site, value)
    return value[::-1]


@patient_task
async def pass_strs(lane: str, site: int, value: list[str]) -> list[str]:
    _record(lane, site, value)
    return value[::-1]


@patient_task
async def pass_counts(lane: str, site: int, value: dict[str, int]) -> dict[str, int]:
    _record(lane, site, value)
    return dict(reversed(value.items()))


@patient_task
async def pass_item(lane: str, site: int, value: Item) -> Item:
    _record(lane, site, value)
    return Item(value.name, value.count + 1, value.price)


@patient_task
async def pass_items(lane: str, site: int, value: list[Item]) -> list[Item]:
    _record(lane, site, value)
    return [Item(item.name, -item.count) for item in value]


@patient_task
async def pass_order(lane: str, site: int, value: Order) -> Order:
    _record(lane, site, value)
    return Order(Item("tea", len(value.sizes)), [*value.sizes, 1], value.color, value.discount, value.total)


@patient_task
async def pass_account(lane: str, site: int, value: Account) -> Account:
    _record(lane, site, value)
    return Account(owner=value.owner, balance=value.balance - 1)


@patient_task
async def pass_pair(lane: str, site: int, value: tuple[int, str]) -> tuple[int, str]:
    _record(lane, site, value)
    return -value[0], value[1]


@patient_task
async def pass_groups(lane: str, site: int, value: dict[int, list[int]]) -> dict[int, list[int]]:
    _record(lane, site, value)
    return {-key: members[:] for key, members in value.items()}


@patient_task
async def pass_tags(lane: str, site: int, value: set[int]) -> set[int]:
    _record(lane, site, sorted(value))
    return {-tag for tag in value}


@patient_task
async def pass_day(lane: str, site: int, value: date) -> date:
    _record(lane, site, value)
    return value + timedelta(days=1)


@patient_task
async def pass_data(lane: str, site: int, value: dict[str, Any]) -> dict[str, Any]:
    _record(lane, site, value)
    return {"n": len(value), "s": "x", "f": 2.0, "l": [1, None], "d": {"b": True}}
