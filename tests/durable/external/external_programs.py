"""Workflows whose tasks are all external. `CASES` has the inputs of those that need no Python worker."""

import asyncio
import contextlib
import enum
import threading
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any, TypedDict

from littlehorse.durable import UserTaskCancelled, ask, each, emit, external_task, on, receive, task, until, workflow
from littlehorse.exceptions import LHTaskException

FEE = Decimal("0.10")
NOTES: list[str] = []
"""What `note` was called with."""
IS_DOWN = threading.Event()
"""Lets `charge` fail for any amount."""
MAY_END = threading.Event()
"""What `hold` waits for."""


class Declined(Exception):
    pass


class Rejected(Exception):
    pass


class Level(enum.Enum):
    LOW = "low"
    HIGH = "high"


@dataclass
class Item:
    name: str
    cents: int


@dataclass
class Basket:
    number: int
    items: list[Item]
    level: Level = Level.LOW
    note: str | None = None
    tags: list[str] = field(default_factory=list)


@dataclass
class Voucher:
    code: str


class Counts(TypedDict):
    guests: int


@dataclass
class Visit:
    when: datetime
    counts: Counts


class Prices:
    BAG = 5


@dataclass
class Answer:
    is_approved: bool
    reason: str = "none"
    comment: str | None = None


@external_task
async def charge(cents: int) -> int:
    """Fails in another way for each negative number."""
    declined = Declined(f"card {cents}")
    vars(declined)["code"] = 51
    failures = {-1: LHTaskException("no-funds", "empty"), -2: declined, -3: OSError("down"), -4: TimeoutError("slow")}
    if cents in failures or IS_DOWN.is_set():
        raise failures.get(cents, failures[-3])
    return cents


@external_task
async def note(text: str) -> str:
    NOTES.append(text)
    return text


@external_task
async def load(number: int) -> Basket:
    items = [Item(f"item {it}", it * 10) for it in range(number)]
    return Basket(number, items, Level.HIGH if number > 2 else Level.LOW)


@external_task
async def weigh_item(item: Item) -> int:
    return item.cents


@external_task
async def look_up(key: int | str) -> int | str:
    return key


@external_task
async def redeem(means: Item | Voucher | None) -> str:
    return repr(means)


@external_task
async def book(when: datetime, day: date, amount: Decimal, blob: bytes, counts: dict[int, str]) -> str:
    return f"{when} {day} {amount} {blob!r} {counts}"


@external_task
async def seat(guests: int) -> tuple[int, str]:
    return guests, "window"


@external_task
async def remind(when: datetime, amount: Decimal, fee: Decimal) -> str:
    return f"{when} {amount} {fee}"


@external_task
def hold() -> int:
    """Cannot be interrupted, like the task of a published SDK."""
    NOTES.append("held")
    assert MAY_END.wait(60)
    return 1


EXTERNAL: list[Any] = [hold, seat, remind, charge, note, load, weigh_item, look_up, redeem, book]
BODIES = [task(name=each.name)(each.function) for each in EXTERNAL]


@workflow
async def refusing(cents: int) -> int:
    assert cents != 7, "seven"
    if cents == 8:
        raise Rejected
    paid = await charge(cents)
    if paid > 100:
        raise Rejected(f"{paid} is too much")
    if paid == 0:
        raise ValueError("nothing")
    return paid


@workflow
async def catching(cents: int) -> str:
    try:
        paid = await charge(cents)
    except LHTaskException as error:
        return f"{error.exception_name} {error.message}"
    except (Declined, KeyError) as error:
        await note("declined")
        return f"{error} {error.code}"  # type: ignore[union-attr]
    except TimeoutError:
        return "late"
    else:
        return await note(f"paid {paid}")


@workflow
async def translating(cents: int) -> int:
    try:
        return await charge(cents)
    except Declined as error:
        raise Rejected(str(error)) from error
    except OSError:
        raise RuntimeError("no bank") from None


@workflow
async def compensating(first: int, second: int) -> int:
    await charge(first)
    try:
        await charge(second)
    except Exception:
        await note("refund")
        await note("apologise")
        raise
    return first


@workflow
async def cleaning(amounts: list[int]) -> int:
    for cents in amounts:
        try:
            if cents == 0:
                continue
            if await charge(cents) > 5:
                return cents
        finally:
            await note(f"tried {cents}")
    return 0


@workflow
async def retrying(amounts: list[int]) -> int:
    failures = 0
    for cents in amounts:
        try:
            await charge(cents)
            break
        except Exception:
            failures += 1
            await asyncio.sleep(failures / 1000)
    else:
        raise Rejected("gave up")
    return failures


@workflow
async def suppressing(cents: int) -> str:
    with contextlib.suppress(Declined):
        await charge(cents)
    return "done"


@workflow
async def finding(key: int | str) -> int | str:
    found = await look_up(key)
    await look_up(3)
    if found == "one":
        await note(f"text {found}")
    return found


@workflow
async def paying(means: Item | Voucher | None) -> str:
    await redeem(Voucher("free"))
    return await redeem(means)


@workflow
async def booking(when: datetime, day: date, amount: Decimal, blob: bytes, counts: dict[int, str]) -> str:
    return await book(when, day, amount, blob, counts)


@workflow
async def family(amounts: list[int]) -> list[int]:
    first, second = await asyncio.gather(refusing(1), refusing(2))
    await asyncio.gather(refusing(first), refusing(second))
    return await asyncio.gather(*(refusing(cents) for cents in amounts))


@workflow
async def forgiving(cents: int) -> str:
    try:
        return str(await refusing(cents))
    except Rejected as error:
        return f"rejected: {error}"


@workflow
async def comprehending(number: int) -> list[int]:
    basket = await load(number)
    names = [item.name for item in basket.items if item.cents]
    texts = [await note(name) for name in names]
    await charge(len(texts))
    return [await weigh_item(item) for item in basket.items]


@workflow
async def queueing(amounts: list[int]) -> list[int]:
    for cents in amounts:
        if await charge(cents) > 3:
            amounts.append(3)
    return amounts


@workflow
async def draining(amounts: list[int]) -> list[int]:
    paid: list[int] = []
    while amounts:
        cents = amounts.pop(0)
        paid.extend([await charge(cents), 0])
    return paid[:-1] + [1]  # noqa: RUF005


@workflow
async def building(number: int) -> Basket:
    basket = await load(number)
    cents = await weigh_item(Item(name="gift", cents=number if number > 1 else 1))
    return Basket(cents, basket.items, level=Level.HIGH)


@workflow
async def annotating(number: int) -> Basket:
    basket = await load(number)
    basket.note = await note("seen")
    return basket


@workflow
async def indexing(number: int) -> dict[str, int]:
    basket, prices = await load(number), {"free": 0}
    for item in basket.items:
        prices[item.name] = await weigh_item(item)
    return prices


@workflow
async def reading_prices(prices: dict[str, int]) -> dict[str, Any]:
    for name, cents in prices.items():
        await note(f"{name} {cents}")
    for name in prices:
        await note(name)
    return {"tea": prices.get("tea", 0), "has_milk": "milk" in prices}


@workflow
async def numbering(names: list[str], amounts: list[int]) -> None:
    for number, name in enumerate(names, 1):
        await note(f"{number} {name}")
    for name, cents in zip(names, amounts, strict=False):
        await note(f"{name} {cents}")


@workflow
async def choosing(number: int) -> str:
    basket = await load(number)
    match basket.number:
        case 1 | 2:
            await note("few")
        case _ if basket.level is Level.HIGH:
            await note(basket.level.value)
    return "high" if basket.level == Level.HIGH else "low"


@workflow
async def searching(number: int) -> str:
    basket, best = await load(number), None
    for item in basket.items:
        if item.cents > 10:
            best = item
            break
    if best is None:
        return "none"
    return await note(f"{best.name} {min(number, 2)} {max(number, 2)} {abs(-number)}")


@workflow
async def announcing(number: int) -> None:
    if not number:
        return
    await emit("announced", number)
    await asyncio.sleep(1 / 1000)


@workflow
async def approving() -> str:
    try:
        answer = await ask(Answer, user="eve")
    except UserTaskCancelled as error:
        return str(error)
    return f"{answer.is_approved} {answer.reason} {answer.comment}"


@workflow
async def expecting(seconds: float) -> str:
    try:
        cents = await asyncio.wait_for(receive("cents", int), timeout=seconds)
    except TimeoutError as error:
        return f"late{error}"
    async with asyncio.timeout(seconds):
        cents = await charge(cents)
    return f"{cents}"


async def first_paid(amounts: list[int], least: int = 1) -> int:
    for cents in amounts:
        with contextlib.suppress(Declined):
            if await charge(cents) >= least:
                return cents
    raise Rejected("none")


async def names_in(basket: Basket) -> list[str]:
    names = []
    for item in basket.items:
        names.append(await note(item.name))
    return names


@workflow
async def delegating(amounts: list[int]) -> list[str]:
    total = await first_paid(amounts)
    total += await first_paid(amounts, least=2)
    return await names_in(await load(total))


@workflow
async def overflowing(cents: int, large: int) -> int:
    """With a large number, a worker takes over inside the handlers."""
    try:
        return await charge(cents)
    except Declined as error:
        await note("declined")
        await note(f"{error} {large * large}")
        raise
    finally:
        await note("finally")
        await note(f"{large * large}")


@workflow
async def holding() -> None:
    await hold()
    await note("never")


@workflow
async def releasing(large: int) -> None:
    try:
        try:
            held = await hold()
        finally:
            await note("first")
            await note(f"second {large * large}")
        await note("never")
    except asyncio.CancelledError:
        await note(f"release {held}")
        raise


@workflow
async def guarding(shape: str) -> None:
    if shape == "unguarded":
        try:
            await hold()
        except Declined:
            await note("never")
        return
    try:
        await hold()
        if shape == "returns":
            return
    except BaseException:
        await note("release")
        return
    await note("never")


@workflow
async def lingering() -> None:
    try:
        await receive("never", int)
    except Declined:
        await note("never")
    finally:
        await note("left")


@workflow
async def hurrying() -> str:
    try:
        await asyncio.wait_for(hold(), 30)
    except TimeoutError:
        return await note("late")
    return await note("done")


@workflow
async def hanging() -> None:
    try:
        await hold()
    finally:
        await note("left")


@task
async def tidy() -> None:
    NOTES.append("tidy")


@workflow
async def supervising() -> None:
    try:
        await holding()
    finally:
        await tidy()


@workflow
async def reducing(number: int) -> str:
    basket = await load(number)
    basket.items.append(Item("bag", Prices.BAG))
    if (total := sum(item.cents for item in basket.items)) > 10 and basket.level in (Level.HIGH,):
        await note(f"{total} {all(item.cents for item in basket.items)}")
    while await first_paid([total]) > 20:
        total -= 10
    await asyncio.sleep(0)
    doubled = await asyncio.gather(*(charge(it * 2) for it in range(number) if it))
    return f"{sum(doubled)} {any(it > 2 for it in doubled)} {doubled == []} {len(basket.items)}"


@workflow
async def rebooking(visit: Visit) -> str:
    number, name = await seat(visit.counts["guests"])
    await emit("rebooked", Item(name, number))
    return await remind(visit.when, Decimal("2.50"), FEE)


@workflow
async def undoing(basket: Basket, word: str, at_once: int) -> list[str]:
    done: list[int] = []
    for letter in word:
        await note(letter)
        done.append(await charge(len(done) + 1))
    del word
    for cents in reversed(done):
        if cents == 1:
            continue
        await note(f"undo {cents}")
    for item in reversed(basket.items):
        await note(item.name)
    changed = replace(basket, note=basket.level.name, number=3)
    paid = await each((charge(it.cents) for it in basket.items), at_once=at_once)
    return [f"{changed.note} {changed.number} {basket.note} {len(paid)}"]


BASKET = (datetime(2030, 1, 2, tzinfo=UTC), date(2030, 1, 2), Decimal("1.50"), b"\x00", {1: "one"})
CASES: dict[Any, list[tuple[Any, ...]]] = {
    refusing: [(1,), (7,), (8,), (101,), (0,), (-3,)],
    catching: [(1,), (-1,), (-2,), (-3,), (-4,)],
    translating: [(1,), (-1,), (-2,), (-3,)],
    compensating: [(1, 2), (1, -1), (1, -3)],
    cleaning: [([0, 1, 6, 7],), ([1],), ([1, -2],)],
    retrying: [([-1, -3, 1, 2],), ([-2],)],
    suppressing: [(-2,), (-3,)],
    finding: [(1,), ("one",)],
    paying: [(Item("tea", 1),), (Voucher("x"),), (None,)],
    booking: [BASKET],
    family: [([3, 4],), ([3, 101],)],
    forgiving: [(1,), (101,), (0,)],
    comprehending: [(0,), (3,)],
    queueing: [([5, 1, 4],)],
    draining: [([5, 1],)],
    building: [(2,)],
    annotating: [(1,)],
    indexing: [(2,)],
    reading_prices: [({"tea": 3, "bun": 1},), ({},)],
    undoing: [(Basket(1, [Item("tea", 1), Item("bun", 2)], Level.HIGH), "aé😀", 1), (Basket(1, []), "", 2)],
    numbering: [(["a", "b"], [1])],
    choosing: [(0,), (1,), (3,)],
    searching: [(1,), (4,)],
    announcing: [(1,)],
    reducing: [(0,), (3,)],
    rebooking: [(Visit(BASKET[0], {"guests": 2}),)],
    overflowing: [(1, 2), (-2, 2)],
    delegating: [([-2, 1, 2],), ([1],)],
}


@workflow
async def grouping(cents: int) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(charge(cents))


@workflow
async def listening() -> None:
    is_open = False

    @on("opened")
    def opened() -> None:
        nonlocal is_open
        is_open = True

    await until(lambda: is_open)


@workflow
async def sharing_list(amounts: list[int]) -> list[int]:
    same = amounts
    amounts.append(await charge(1))
    return same


@workflow
async def sharing_field(items: list[Item]) -> list[Item]:
    basket = Basket(await charge(1), items)
    basket.items.append(Item("tea", 1))
    return items


@workflow
async def zipping_keys(amounts: list[int], prices: dict[str, int]) -> None:
    for cents, name in zip(amounts, prices, strict=False):
        await note(f"{name} {cents}")
