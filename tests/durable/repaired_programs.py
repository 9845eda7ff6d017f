"""Workflows that fail and are repaired. `do` fails for the texts in DOWN, and blocks for those in HELD."""

import asyncio
import contextlib
import hashlib
from dataclasses import dataclass

from littlehorse.durable import (
    Limit,
    ask,
    each,
    external_task,
    finish_handlers,
    on,
    on_request,
    receive,
    task,
    until,
    workflow,
)
from littlehorse.testing import async_until
from littlehorse.testing import until as eventually

DONE: list[str] = []
BEGUN: list[str] = []
DOWN: set[str] = set()
HELD: set[str] = set()


@task
async def do(what: str, after: str = "") -> str:
    async def may_go_on() -> bool:
        return what not in HELD and (not after or after in BEGUN)

    BEGUN.append(what)
    await async_until(may_go_on, f"the turn of {what}", 60)
    if what in DOWN:
        raise ConnectionError(f"cannot {what}")
    DONE.append(what)
    return what


@task
async def share(total: int, parts: int) -> int:
    return total // parts


@external_task(name="do")
async def do_far(what: str, after: str = "") -> str:
    raise NotImplementedError


@external_task(name="share")
async def share_far(total: int, parts: int) -> int:
    raise NotImplementedError


async def both(name: str, after: str = "") -> str:
    await do(f"{name}1", after)
    return await do(f"{name}2")


@workflow
async def plain() -> None:
    await do("a")
    await do("x")
    await do("b")


@workflow
async def wrapped() -> None:
    try:
        await do("x")
    except ConnectionError as error:
        raise RuntimeError("not done") from error
    await do("b")


@workflow
async def gathered() -> None:
    async def failing() -> None:
        await do("x", "a1")

    await asyncio.gather(failing(), both("a"), asyncio.sleep(0.01))


@workflow
async def grouped() -> None:
    async def listen() -> None:
        await receive("go")
        await do("b")

    async with asyncio.TaskGroup() as group:
        group.create_task(do("x", "a1"))
        group.create_task(both("a"))
        group.create_task(listen())


@workflow
async def pooled() -> None:
    async def item(name: str) -> None:
        await do(name, "a")
        await do(f"{name}+")
        await do(f"{name}++")

    await each((item(name) for name in "xabc"), at_once=2)


@workflow
async def in_time() -> None:
    async with asyncio.timeout(3600):
        await do("x")
    await do("b")


@workflow
async def hurried(has_branches: bool) -> str:
    try:
        async with asyncio.timeout(3600):
            await (asyncio.gather(do("x"), do("a")) if has_branches else do("x"))
            return await receive("go", str)
    except TimeoutError:
        return "timed out"


@workflow
async def beside_a_deadline() -> str:
    async def wait() -> str:
        try:
            return await asyncio.wait_for(receive("go", str), 3600)
        except TimeoutError:
            return "timed out"

    return (await asyncio.gather(wait(), do("x")))[0]


@workflow
async def booking(names: list[str]) -> None:
    for name in names:
        found = await do(name)
        await do(f"book-{found}")


@workflow
async def joining(names: list[str]) -> str:
    text = ""
    for name in names:
        text = await do(name, text)
    return text


@task
def charge() -> None:
    """Runs in a thread, which a cancellation cannot interrupt."""
    BEGUN.append("charge")
    eventually(lambda: "charge" not in HELD, "the turn of charge", 60)
    DONE.append("charge")


@workflow
async def charging(depth: int) -> None:
    if depth:
        await charging(depth - 1)
    else:
        await charge()


@workflow
async def refunding(depth: int) -> None:
    try:
        await charging(depth)
        await receive("go")
    finally:
        await do("refund")


@workflow
async def fallback() -> None:
    try:
        await do("never")
    except ConnectionError:
        await do("x")


@workflow
async def listening() -> None:
    has_event = False

    @on("go")
    def notice() -> None:
        nonlocal has_event
        has_event = True

    await do("x")
    await until(lambda: has_event)


@workflow
async def child(name: str) -> None:
    await do(name, "x")


@workflow
async def parent() -> None:
    await asyncio.gather(child("x"), both("a"))


@workflow
async def parent_of_three() -> None:
    async def call(name: str) -> None:
        await child(name)

    await asyncio.gather(call("x"), call("y"), call("z"))


@workflow
async def tolerant(has_try: bool) -> None:
    async def optional() -> None:
        if not has_try:
            await asyncio.gather(do("y"), return_exceptions=True)
            return
        try:
            await asyncio.gather(do("y"))
        except ConnectionError:
            return

    await asyncio.gather(do("x"), do("z"), optional())


@workflow(limits=Limit("one-repair", running=1))
async def limited() -> None:
    await asyncio.gather(both("a"), child("x"))


@workflow
async def compensated() -> None:
    try:
        await do("x")
    finally:
        with contextlib.suppress(ConnectionError):
            await do("never")
        await share(1, 1)


@dataclass
class Approval:
    approved: bool


@workflow
async def asking() -> bool:
    answer, _ = await asyncio.gather(ask(Approval, group="office"), do("x"))
    return answer.approved


@workflow
async def impatient() -> str:
    await do("a")
    return await asyncio.wait_for(receive("go", str), 0.2)


@workflow
async def dividing(parts: int) -> list[int]:
    await do("a")
    left = 5
    left -= 5
    first = 10 // left
    second = await share(10, parts)
    third = await share(10, int(str(parts - 1)))
    parts += 100
    return [first, second, third, parts]


@workflow
async def unstorable(keeps: bool) -> bool:
    await do("a")
    digest = hashlib.sha256() if keeps else None
    await do("b")
    return digest is None


@workflow
async def long_one(word: str) -> list[str | None]:
    await do("a")
    found: list[str | None] = [await do(word)]
    prefix = "p"
    found += await asyncio.gather(both(prefix), child("x"))
    try:
        async with asyncio.timeout(3600):
            found.append(await receive("go", str))
            found.append(await do(word.upper()))
    finally:
        await do("end")
    return found


@workflow
async def counting() -> int:
    count = 0

    @on("tick")
    def tick() -> None:
        nonlocal count
        count += 1

    await until(lambda: count >= 600)
    return count


@workflow
async def by_shortcuts(names: list[str], parts: int) -> int:
    """Needs no activation."""
    total = 0
    for name in names:
        await do_far(name)
        total += await share_far(12, parts)
    await asyncio.gather(do_far("left"), do_far("x"))
    await asyncio.sleep(0.01)
    return total


class Declined(Exception): ...


@workflow
async def declining(has_error: bool) -> None:
    async def fail(error: Exception) -> None:
        raise error

    async with asyncio.TaskGroup() as group:
        group.create_task(fail(Declined("no money")))
        group.create_task(fail(ValueError() if has_error else Declined("no card")))


@workflow(retention=3600)
async def brief(name: str) -> str:
    await asyncio.sleep(60)
    return await do(name)


@workflow
async def keeping(name: str) -> str:
    return await brief(name)


@workflow
async def batch(names: list[str]) -> list[str]:
    return await each((do(name) for name in names), at_once=2)


@workflow
async def paying(order: str) -> None:
    await receive("paid", key=f"order-{order}")


@workflow
async def leaving() -> None:
    @on("go")
    async def transfer() -> None:
        await do("debit")
        await asyncio.sleep(3600)

    await receive("leave")


@workflow
async def answering() -> None:
    @on_request("add")
    async def add() -> str:
        return await do("a")

    await receive("go")
    await do("x")
    await finish_handlers()


@workflow
async def using() -> str:
    return (await do("x")).upper()


@workflow
async def taking(suffix: str) -> None:
    names = ["x", "a"]
    while names:
        await do(names.pop(0) + suffix)


@workflow
async def racing(has_sleep: bool) -> bool:
    work = asyncio.create_task(do("x"))
    others = [asyncio.create_task(asyncio.sleep(3600))] * has_sleep
    await asyncio.wait([work, *others], timeout=None if has_sleep else 3600, return_when=asyncio.FIRST_COMPLETED)
    return work.done() and work.result() == "x"


class PaymentError(Exception): ...


async def wrap(name: str, cls: type[Exception] = RuntimeError) -> None:
    try:
        await do(name)
    except ConnectionError as error:
        raise cls(name) from error


@workflow
async def giving_up() -> None:
    await wrap("x", PaymentError)


@workflow
async def one_by_one() -> None:
    await asyncio.gather(wrap("x"), wrap("y"), do("z"))


@workflow
async def collecting() -> None:
    found = await asyncio.gather(do("x"), do("a"), return_exceptions=True)
    if count := sum(isinstance(it, Exception) for it in found):
        raise RuntimeError(f"{count} have failed")


@workflow
async def unlocking() -> None:
    try:
        await asyncio.gather(both("a"), do("x"), both("b"), do("c"))
    finally:
        await do("unlock")


@workflow
async def shipment() -> None:
    await receive("packed")


@workflow
async def shipping() -> None:
    await do("a")
    await asyncio.gather(shipment(), do("x"))


async def race(has_watchdog: bool) -> str:
    async def watchdog() -> str:
        await asyncio.sleep(3600)
        return await do("escalate")

    work, rival = asyncio.create_task(do("x")), asyncio.create_task(watchdog() if has_watchdog else do("slow"))
    done, _ = await asyncio.wait([work] if has_watchdog else [work, rival], return_when=asyncio.FIRST_COMPLETED)
    rival.cancel()
    return done.pop().result()


@workflow
async def rivals(has_watchdog: bool, crowd: int) -> str:
    if not crowd:
        return await race(has_watchdog)
    return (await asyncio.gather(*[asyncio.sleep(3600, "") for _ in range(crowd)], race(has_watchdog)))[-1]


@workflow
async def after_a_race() -> None:
    await asyncio.wait([ignored := asyncio.create_task(do("never"))])
    ignored.exception()
    try:
        await asyncio.create_task(do("x"))
    finally:
        await do("undo")


@workflow
async def onboarding() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(ask(Approval, group="office"))
        group.create_task(do("x", "a"))
        group.create_task(do("a"))


@workflow
async def cart() -> list[str]:
    items: list[str] = []

    @on("item")
    def add(item: str) -> None:
        items.append(item)

    await do("x")
    return [*items, await receive("go", str)]


@workflow
async def reserving(name: str) -> None:
    await do(f"reserve-{name}")
    await do(name)


@workflow
async def family(reserves: bool) -> None:
    await asyncio.gather(reserving("y") if reserves else child("y"), child("x"), child("a"))


@workflow
async def late() -> None:
    payment = asyncio.create_task(do("x"))
    await do("b")
    await do("c")
    await payment


@workflow
async def collected() -> list[str]:
    calls = [asyncio.create_task(do(name)) for name in "xya"]
    await asyncio.wait(calls)
    await calls[0]  # it may be skipped, and then has no result
    return [it.result() for it in calls[1:]]
