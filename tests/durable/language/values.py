"""Workflows that hold many kinds of objects across an await."""

import array
import asyncio
import contextlib
import decimal
import inspect
import io
import itertools
import operator
import random
import re
from collections import ChainMap, Counter, OrderedDict, abc, defaultdict, deque
from contextvars import ContextVar
from datetime import datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from http import HTTPMethod
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import BaseModel, PrivateAttr, ValidationError

from littlehorse.durable import workflow
from tests.durable.language.changes import echo

REQUEST = ContextVar("request", default="none")


class Patch(BaseModel):
    name: str | None = None
    mail: str | None = None
    _seen: int = PrivateAttr(0)


class Doubling(dict[str, int]):
    def __getitem__(self, key: str) -> int:
        return 2 * super().__getitem__(key)


class Step:
    async def go(self, n: int) -> int:
        return await echo(n)


class CountingStep(Step):
    def __init__(self) -> None:
        self.__count, self.me = 0, self

    async def go(self, n: int) -> int:
        self.__count += await super().go(await echo(n))
        return self.__count


class Recording(contextlib.AsyncContextDecorator):
    def __init__(self, seen: list[Any]) -> None:
        self.seen = seen

    async def __aenter__(self) -> None:
        self.seen.append(await echo(1))

    async def __aexit__(self, *error: object) -> None:
        self.seen.append(await echo(2))


def numbers(seen: list[Any]) -> abc.Iterator[int]:
    try:
        yield from range(3)
    finally:
        seen.append("closed")


async def pages() -> abc.AsyncIterator[int]:
    for n in range(3):
        yield await echo(n)


@workflow
async def library_values() -> str:
    values: list[Any] = [deque([1], 2), defaultdict(list), Counter("aab"), OrderedDict(a=1), Fraction(1, 3), 2**80]
    values += [datetime(2024, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")), timedelta(1), Path("a/b"), -0.0]
    values += [bytearray(b"a"), re.search("a+", "baa"), 1j, "\ud83d", range(3), Decimal("1.50"), float("inf")]
    values += [ChainMap({"a": 1}, {"b": 2}), array.array("d", [0.5]), OrderedDict(a=1).items()]
    await echo(1)
    values[1]["k"].append(1)
    values[-2].append(2)
    await echo(2)
    return ascii(values)


@workflow
async def buffers() -> str:
    text, data, closed = io.StringIO(newline="\r\n"), io.BytesIO(b"abcd"), io.StringIO()
    closed.close()
    for n in range(3):
        print(await echo(n), file=text)
        data.write(b"x")
    await echo(0)
    return f"{text.getvalue()!r} {data.read()!r} {data.getvalue()!r} {closed.closed}"


@workflow
async def state_of_a_model() -> str:
    patch = Patch(name="a")
    patch._seen = 3
    try:
        Patch.model_validate({"name": 1})
    except ValidationError as error:
        await echo(1)
        count = error.error_count()
    return f"{patch.model_dump(exclude_unset=True)} {patch._seen} {count}"


@workflow
async def sharing_and_cycles() -> str:
    one: list[Any] = []
    step, other = CountingStep(), {"x": (one, one)}
    one.append(other)
    await step.go(2)
    other["x"][0].append(await step.me.go(3))
    return f"{one} {one[0] is other}"


@workflow
async def loops_over_mappings() -> str:
    ordered, seen = OrderedDict(a=1, b=2, c=3), list[Any]()
    ordered.move_to_end("a")
    for source in (ordered, ordered.items(), ordered.values(), Doubling(a=1, b=2).items(), Counter("ab"), HTTPMethod):
        seen += [(item, await echo(1)) for item in source]
    seen += [(key, await echo(1)) for key in reversed(ordered)]
    for table in (ordered, dict(ordered)):
        try:
            for key in table:
                table[key * 2] = await echo(1)
        except RuntimeError as error:
            seen.append(error)
    return str(seen)


@workflow
async def all_of_itertools() -> str:
    one, other = itertools.tee("abc")
    sources: list[Any] = [
        *(itertools.accumulate([1, 2, 3]), itertools.accumulate([2, 3], operator.mul, initial=5), one, other),
        *(itertools.chain("a", "bc"), itertools.chain.from_iterable(["a", "bc"]), itertools.pairwise("abc")),
        *(itertools.compress("abc", [1, 0, 1]), itertools.starmap(pow, [(2, 3), (3, 2)]), itertools.repeat(1, 2)),
        *(itertools.dropwhile(bool, [1, 0, 1]), itertools.takewhile(bool, [1, 0, 1])),
        itertools.filterfalse(None, [0, 1]),
        *(itertools.islice(itertools.count(2, 3), 1, 6, 2), itertools.islice(itertools.cycle("ab"), 3)),
        *(itertools.zip_longest("ab", "c", fillvalue="-"), itertools.permutations("abc", 2)),
        *(itertools.combinations("abc", 2), itertools.combinations_with_replacement("ab", 2)),
        itertools.islice(itertools.product(range(100), repeat=9), 3),
    ]  # fmt: skip
    seen: list[Any] = [[(item, await echo(1))[0] for item in source] for source in sources]
    for key, group in itertools.groupby("aAbccc", str.lower):
        seen += [key, await echo(1), list(group) if key != "a" else next(group)]  # noqa: B031
    rest = iter(range(9))
    seen += [list(itertools.islice(rest, 1, 4, 2)), list(itertools.islice(rest, 2, 1)), next(rest)]
    with contextlib.suppress(ValueError):
        seen.append(itertools.islice("a", await echo(1) - 2))
    return str(seen)


@workflow
async def local_classes() -> str:
    step = 2

    class Stop(Exception): ...

    class Tally:
        __slots__ = ("count",)
        made = 0

        def __init__(self) -> None:
            self.count = 0
            Tally.made += 1

        @property
        def double(self) -> int:
            return 2 * self.count

        @classmethod
        def new(cls) -> Any:
            return cls()

        async def add(self) -> None:
            self.count += await echo(step)

    tally = Tally.new()
    try:
        await tally.add()
        await Tally().add()
        raise Stop("enough")
    except Stop as error:
        await echo(1)
        return f"{error!r} {tally.double} {Tally.made} {isinstance(tally, Tally)}"


@workflow
async def contexts() -> str:
    outer = REQUEST.set("outer")
    await echo(1)
    inner = REQUEST.set("inner")
    seen: list[Any] = []
    with decimal.localcontext(prec=3), contextlib.closing(numbers(seen)) as source:
        for token in (inner, outer):
            seen += [await echo(next(source)), REQUEST.get(), Decimal(1) / 3]
            REQUEST.reset(token)
    await Recording(seen)(Step().go)(3)
    return f"{seen} {REQUEST.get()}"


@workflow
async def seeded_numbers() -> list[int]:
    source = random.Random(4)
    random.seed(5)
    return [await echo(source.randint(0, 99) + random.randint(0, 99)) for _ in range(3)]


@workflow
async def introspection() -> str:
    functions: list[Any] = [Step().go, numbers, pages, len, lambda: 1]
    kinds = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    values: list[Any] = [call := Step().go(1), numbers([]), pages(), future := asyncio.Future[int]()]
    tests = (inspect.iscoroutine, inspect.isgenerator, inspect.isasyncgen, inspect.isawaitable, asyncio.isfuture)
    classes = (abc.Coroutine, abc.Generator, abc.AsyncGenerator, abc.Awaitable, abc.Iterator, abc.AsyncIterable)
    future.set_result(await call)
    found = [[test(it) for test in tests] + [isinstance(it, cls) for cls in classes] for it in values]
    return f"{found} {[[kind(it) for kind in kinds] for it in functions]}"


@workflow
async def abandoned_generators() -> str:
    seen: list[Any] = []
    for n in numbers(seen):
        seen.append(await echo(n))
        break
    seen.append(next(numbers(seen)))
    await echo(1)
    return str(seen)


@workflow
async def barrier() -> str:
    meeting, seen = asyncio.Barrier(2), []

    async def attend(n: int) -> None:
        for _ in range(2):
            await echo(n)
            seen.append((n, await meeting.wait()))

    await asyncio.gather(attend(1), attend(2))
    return str(seen)


@workflow
async def awaited_twice() -> str:
    call = Step().go(1)
    await call
    return str(await asyncio.gather(call, return_exceptions=True))


@workflow
async def await_in_the_source_of_a_generator() -> str:
    doubled = (2 * n for n in range(await echo(3)))
    await echo(1)
    return str(list(doubled))
