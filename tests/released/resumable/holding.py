"""Workflows that hold an object of every stored form, and every object of the machine, while they wait."""

import array
import asyncio
import collections
import contextlib
import contextvars
import decimal
import enum
import fractions
import functools
import hashlib
import io
import itertools
import logging
import operator
import pathlib
import random
import re
import types
import uuid
import zoneinfo
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from typing import Any, NamedTuple

import pydantic
import pydantic_core

from littlehorse.durable import current_run, finish_handlers, on, on_request, receive, send_event, task, until, workflow
from littlehorse.model import WfRunId
from tests.released.workflows.waiting import DAY_SECONDS, Declined, charge, pack, ship

TENANT = contextvars.ContextVar[str]("tenant")
RATES = {"tea": [7, 19]}


class Colour(enum.Enum):
    RED = "red"


class Point(NamedTuple):
    x: int
    y: int


class Tags(list[str]):
    """A container with attributes."""

    owner = ""


@dataclass
class Line:
    name: str
    cents: int


class Address(pydantic.BaseModel):
    number: int


class Printer:
    """An object of the worker's own program."""

    def __init__(self, place: str) -> None:
        self.place = place


PRINTERS = [Printer(str(pathlib.Path("office").absolute().name))]
SEEN: list[str] = []


def values() -> list[Any]:
    """Returns immutable values, which their `repr` describes."""
    berlin = zoneinfo.ZoneInfo("Europe/Berlin")
    return [
        2**100,
        b"\x00bytes",
        "long " * 200,
        float("inf"),
        (1, [2]),
        frozenset([3]),
        slice(1, 9, 2),
        datetime(2024, 10, 27, 2, 30, tzinfo=berlin, fold=1),
        time(12, 30, tzinfo=timezone(timedelta(hours=2), "east")),
        date(2024, 2, 29),
        decimal.Decimal("1.10"),
        uuid.UUID(int=5),
        1 + 2j,
        range(1, 10, 3),
        fractions.Fraction(1, 3),
        pathlib.Path("plain"),
        pathlib.PurePosixPath("a/b"),
        pathlib.PureWindowsPath("c:/d"),
        ...,
        re.compile("a(b+)", re.IGNORECASE).search("xABB"),
        Colour.RED,
        Point(1, 2),
        list[int],
        pydantic_core.Url("https://example.com/a"),
    ]


def containers() -> list[Any]:
    """Returns mutable objects, which their `repr` describes."""
    prices = {"tea": 3, "milk": 2}
    return [
        {4},
        collections.Counter("abb"),
        collections.OrderedDict(b=1, a=2),
        collections.defaultdict(list, a=[1]),
        collections.deque([1, 2], maxlen=3),
        bytearray(b"ab"),
        array.array("i", [1, 2]),
        types.SimpleNamespace(a=1),
        prices.items(),
        types.MappingProxyType(prices),
        decimal.Context(prec=5, traps=[]),
        logging.LoggerAdapter(logging.getLogger("released"), {"a": 1}).extra,
        Line("tea", 250),
        Address(number=7),
        OSError(2, "missing", "file"),
    ]


def iterators() -> list[Iterator[Any]]:
    """Returns iterators that have given their first item."""
    found: list[Iterator[Any]] = [
        iter([1, 2, 3]),
        reversed("abc"),
        iter({"a": 1, "b": 2}.items()),
        enumerate("ab", 5),
        filter(None, [1, 0, 2]),
        zip("ab", [1, 2], strict=True),
        map(str.upper, "ab"),
        itertools.combinations("abc", 2),
        itertools.chain("a", "bc"),
    ]
    for iterator in found:
        next(iterator)
    return found


def callables(factor: int) -> list[Any]:
    """Returns what can be called with the point (1, 2)."""

    def scaled(point: Point, offset: int = 1) -> int:
        return point.x * factor + offset

    return [
        scaled,
        functools.partial(scaled, offset=10),
        operator.itemgetter(1),
        operator.attrgetter("y"),
        "{0.x}".format,
    ]


def local_class() -> Any:
    """Returns an instance of a class that is stored by value."""

    class Meter:
        def __init__(self) -> None:
            self.count = 3

        @property
        def doubled(self) -> int:
            return 2 * self.count

        @classmethod
        def name(cls) -> str:
            return cls.__name__

        @staticmethod
        def unit() -> str:
            return "m"

    return Meter()


def invalid_address() -> Any:
    """Returns the error of a model."""
    try:
        return Address.model_validate({"number": "seven"})
    except pydantic.ValidationError as error:
        return error


@workflow
async def objects() -> list[str]:
    """Holds an object of each stored form across two tasks."""
    described = [*values(), *containers()]
    begun = iterators()
    functions = callables(3)
    meter = local_class()
    invalid = invalid_address()
    tags = Tags(["a"])
    tags.owner = "ada"
    marker = object()
    markers = [marker]
    dice = random.Random(7)
    text = io.StringIO("text")
    text.read(2)
    data = io.BytesIO(b"data")
    log = logging.LoggerAdapter(logging.getLogger("released"), {"a": 1})
    order = functools.cmp_to_key(operator.sub)
    message = WfRunId(id="run")
    rates = RATES["tea"]
    printer = PRINTERS[0]
    seen = SEEN
    token = TENANT.set("acme")
    digest = hashlib.sha256(b"unused after the await")
    lengths = [digest.digest_size]
    await pack("objects")
    lengths.append(2)
    await ship("objects")
    tenant = TENANT.get()
    TENANT.reset(token)
    results = [
        *described,
        [list(iterator) for iterator in begun],
        [function(Point(1, 2)) for function in functions],
        (meter.doubled, meter.name(), meter.unit()),
        (invalid.title, invalid.errors()[0]["type"]),
        (tags, tags.owner, markers[0] is marker, dice.random(), text.read(), data.read()),
        (log.logger.name, log.extra, sorted([3, 1, 2], key=order), message.id),
        (rates is RATES["tea"], printer.place, seen is SEEN, tenant, TENANT.get("none"), lengths),
    ]
    return [repr(result) for result in results]


def countdown(start: int) -> Iterator[int]:
    """A generator."""
    while start:
        yield start
        start -= 1


async def parcels(names: list[str]) -> AsyncIterator[str]:
    """An asynchronous generator, which waits inside `try`."""
    try:
        for name in names:
            yield await (ship(name) if name == "late" else pack(name))
    finally:
        await pack("closed")


@workflow
async def loops() -> list[str]:
    """Waits inside a loop of each kind, after one that has ended."""
    lines = []
    for word in "ab":
        lines.append(await pack(word))
    for name, cents in {"tea": 3}.items():
        for index, number in enumerate(countdown(1), 1):
            for letter, _ in zip("x", "y", strict=True):
                async for parcel in parcels(["early", "late"]):
                    lines.append(f"{name} {cents} {index} {number} {letter} {parcel}")
    return lines


@workflow
async def awaitables() -> list[str]:
    """Has a future, a timer, a call that has not begun, a generator that it abandons, and a task that has failed."""
    loop = asyncio.get_running_loop()
    promise: asyncio.Future[str] = loop.create_future()
    timer = loop.call_later(36_525 * DAY_SECONDS, promise.set_result, "too late")
    later = pack.with_options(retries=2)("later")
    pause = asyncio.sleep(0)
    pause.send(None)
    abandoned = parcels(["first", "never"])
    first = await anext(abandoned)
    failed = asyncio.create_task(charge(3))
    await asyncio.wait([failed])

    async def keep_promise() -> None:
        promise.set_result(await anext(parcels(["late"]), "none"))

    keeping = asyncio.create_task(keep_promise())
    kept = await promise
    await keeping
    timer.cancel()
    pause.close()
    return [first, kept, await later, str(failed.exception())]


@workflow
async def synchronized() -> list[str]:
    """Has branches that wait for a queue, an event, a condition and a shielded task, inside an exit stack."""
    lines: list[str] = []
    queue: asyncio.Queue[str] = asyncio.Queue()
    is_open = asyncio.Event()
    condition = asyncio.Condition()

    async def consume() -> None:
        lines.append(await queue.get())
        is_open.set()

    async def notify() -> None:
        await is_open.wait()
        async with condition:
            lines.append("opened")
            condition.notify_all()

    async def watch() -> None:
        async with condition:
            await condition.wait_for(lambda: "opened" in lines)
            lines.append("seen")

    async def produce() -> None:
        await queue.put(await asyncio.shield(ship("item")))

    async with contextlib.AsyncExitStack() as stack:
        stack.callback(lines.append, "left")
        for finished in asyncio.as_completed([consume(), notify(), watch(), produce()]):
            await finished
    return lines


@workflow
async def starred() -> str:
    """Waits inside `except*`."""
    try:
        raise ExceptionGroup("both", [Declined(1), KeyError("key")])
    except* Declined as declined:
        outcome = await ship(f"{len(declined.exceptions)} declined")
    except* KeyError:
        outcome += " and a key"
    return outcome


@workflow
async def renewing(rounds: int) -> str:
    """Waits inside `finally` on its way to the next round."""
    if not rounds:
        return await pack("last round")
    try:
        renewing.continue_as_new(rounds - 1)
    finally:
        await ship("between rounds")


@task
async def call_bank() -> str:
    """Raises an exception of which workflows know neither the class nor that of an attribute."""

    @dataclass
    class Response:
        status: int

    class BankError(ConnectionError):
        response = None

    error = BankError("no answer")
    vars(error)["response"] = Response(503)
    raise error


@workflow
async def foreign_error() -> str:
    """Waits with the exception of a task."""
    try:
        return await call_bank()
    except ConnectionError as error:
        await ship("apology")
        return f"{type(error).__name__} {error} {vars(error)['response'].status}"


@workflow
async def serving() -> int:
    """Has a request whose handler waits, and a reply that it has sent."""
    total = 0

    @on_request("add")
    async def add(amount: int) -> int:
        nonlocal total
        total += amount
        return total

    @on("parcel")
    async def send_parcel(name: str) -> None:
        nonlocal total
        shipped = await ship(name)
        total += len(shipped)

    await until(lambda: total > 5)
    await finish_handlers()
    return total


@workflow
async def independent(run_id: str) -> None:
    """Tells another run when its task has ended."""
    await send_event("word", await ship("independent"), run_id=run_id)


@workflow
async def starting() -> str:
    """Starts an independent run, and waits for its event."""
    await independent.start(current_run().id)
    return await receive("word", str)


@workflow
async def unread() -> str:
    """Cancels a `receive` that has taken its event, and reads that event later."""
    await receive("go")
    first = asyncio.create_task(receive("first", str))
    second = asyncio.create_task(receive("second", str))
    word = await first
    is_cancelled = second.cancel()
    await ship(word)
    return word + (await receive("second", str) if is_cancelled else second.result())
