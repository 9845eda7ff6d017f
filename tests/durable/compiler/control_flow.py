"""Workflows about statements, exceptions and functions. Each one is compared with CPython."""

import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from littlehorse.durable import workflow
from littlehorse.exceptions import LHTaskException
from tests.durable.compiler.shop import (
    Bad,
    Box,
    Card,
    Declined,
    Point,
    Size,
    Voucher,
    Worse,
    box,
    check,
    document,
    halve,
    log,
    payment,
)


@workflow
async def break_continue_and_else(lane: str) -> int:
    total = 0
    for i in range(10):
        if i == 1:
            continue
        if i > 4 and total > 3:
            break
        total += i
    else:
        total = -1
    while total > 2:
        total -= 4
    else:
        await log(lane, f"{total} {i}")
    return total


async def find(lane: str, limit: int) -> int:
    for i in range(10):
        try:
            if await check(i) > limit:
                return i
        except Bad:
            await log(lane, f"bad {i}")
        except Exception as error:
            await log(lane, f"{type(error).__name__} {error}")
            continue
        else:
            await log(lane, "else")
        finally:
            await log(lane, f"finally {i}")
    return 0


@workflow
async def helper_returns_through_finally(lane: str) -> int:
    return await find(lane, 10) + await find(lane, 5)


@workflow
async def raised_again(lane: str) -> str:
    try:
        try:
            await check(3)
        except Bad:
            await log(lane, "inner")
            raise
    except Worse as error:
        return f"outer: {error}"
    return "none"


@workflow
async def finally_keeps_the_error(lane: str) -> None:
    try:
        await check(4)
    finally:
        await log(lane, "cleanup")


@workflow
async def finally_replaces_the_result(lane: str) -> int:
    try:
        try:
            return await check(1)
        finally:
            await check(2)
    except Bad:
        return -1


@workflow
async def attributes_of_exceptions(lane: str) -> None:
    try:
        await check(5)
    except Declined as error:
        await log(lane, f"{error} {error.code + 1}")
    try:
        await check(6)
    except LHTaskException as error:
        await log(lane, f"{error.exception_name}: {error.message}")
    raise Declined(lane[:0] + "amex", 3)


@workflow
async def last_error_is_raised(lane: str) -> int:
    last: Exception | None = None
    for n in (2, 4):
        try:
            return await check(n)
        except (Bad, ValueError) as error:
            last = error
    assert last is not None
    await log(lane, str(isinstance(last, Bad)))
    raise KeyError(f"after {last}") from last


@workflow
async def errors_of_expressions(lane: str) -> None:
    b = await box()
    for case in range(10):
        try:
            match case:
                case 0:
                    await log(lane, b.tags[2])
                case 1:
                    await log(lane, str(b.n % (case - 1)))
                case 2:
                    await log(lane, str({"a": 1}[b.tags[1]]))
                case 3:
                    await log(lane, b.note.upper())
                case 4:
                    await log(lane, str(int(b.tags[0])))
                case 5:
                    _first, _second, _third = b.tags
                case 6:
                    await log(lane, str(halve(b.n)))
                case 7:
                    await log(lane, b.note + "!")
                case 8:
                    (_only,) = b.tags
                case _:
                    assert b.n < 0, f"{b.n} is positive"
        except Exception as error:
            await log(lane, f"{type(error).__name__}: {error}")


@workflow
async def suppressed(lane: str) -> None:
    for n in (1, 3, 4):
        with contextlib.suppress(Bad, KeyError):
            await log(lane, str(await check(n)))


@workflow
async def unbound_variable(lane: str) -> int:
    for n in range(len(lane) * 0):
        found = n
    return found


@workflow
async def value_of_the_previous_round(lane: str) -> None:
    for n in range(3):
        if n:
            await log(lane, f"{previous}")  # noqa: F821
        previous = n / 2 if n else "start"  # noqa: F841


@workflow
async def saga(lane: str) -> None:
    undo: list[Callable[[], Awaitable[Any]]] = []
    try:
        flight = await check(1)
        undo.append(lambda: log(lane, f"cancel {flight}"))
        for night in range(2):
            undo.append(lambda night=night: log(lane, f"cancel night {night}"))
        undo.append(partial(log, lane, text=f"refund {flight}"))
        car = await check(2)
        undo.append(lambda: log(lane, f"cancel {car}"))
    except Bad:
        while undo:
            await undo.pop()()
        raise


@workflow
async def inner_functions(lane: str) -> int:
    count = 0

    def bump(by: int = 1) -> int:
        nonlocal count
        count += by
        return count

    async def report(*texts: str) -> None:
        for text in texts:
            await log(lane, f"{text} {count}")

    await report("a", str(count + bump() + count * bump(by=5)))
    step = check if count else add_ten
    return await step(count + 1)


async def add_ten(n: int) -> int:
    return n + 10


async def add_to(numbers: list[int], n: int) -> None:
    numbers.append(await check(n))


@workflow
async def helper_changes_its_argument(lane: str) -> list[int]:
    numbers: list[int] = []
    await add_to(numbers, 1)
    await add_to(numbers, await Box(7).checked())
    return numbers


@workflow
async def order_of_evaluation(lane: str) -> str:
    n = 1
    total = n + (n := await check(7)) + n
    chosen = (await check(0) and await check(2)) or await check(1) or await check(3)
    return f"{total} {chosen} {0 < n < await check(1) < await check(4)}"


@workflow
async def generators_are_lazy(lane: str) -> int:
    numbers = [0, 8, 3]
    await log(lane, f"{any(halve(n) for n in numbers)} {all(halve(n) for n in numbers)}")
    for half in (halve(n) for n in numbers[:2]):
        await log(lane, str(half))
    for n, tag in zip(range(5), (await box()).tags, strict=False):
        await log(lane, f"{n}{tag}")
    await log(lane, str([*map(str, filter(None, numbers))]))
    return next(n for n in numbers if n > 3) + next(iter(numbers[3:]), -1)


@workflow
async def zip_is_strict(lane: str) -> None:
    for a, b, c in zip([1, 2], "ab", range(3), strict=True):
        await log(lane, f"{a}{b}{c}")


@workflow
async def patterns(lane: str) -> None:
    for kind in ("card", "voucher", "cash"):
        match await payment(kind):
            case Card(number):
                await log(lane, number)
            case Voucher(cents=cents) if cents > 100:
                await log(lane, str(cents))
            case None:
                await log(lane, "nothing")
    match await document():
        case {"scores": [int(first), *rest], "owner": {"city": "Bern" | "Basel" as city}}:
            await log(lane, f"{first} {rest} {city}")
    match Point(3), Size.LARGE:
        case Point(x, 0), Size.SMALL:
            await log(lane, "small")
        case ((Point(y=x) | Point(x=x)), _):
            await log(lane, str(x))
