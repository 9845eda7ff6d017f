"""Workflows that start, address and continue runs, for `test_related_runs.py`."""

import asyncio
import contextlib
import threading
from dataclasses import dataclass

from littlehorse.durable import (
    CONTEXT,
    Backoff,
    ask,
    current_run,
    emit,
    finish_handlers,
    on,
    on_request,
    receive,
    send_event,
    task,
    until,
    workflow,
)
from littlehorse.worker import WorkerContext


@dataclass
class Item:
    name: str
    count: int


@dataclass
class Approval:
    is_granted: bool


class SoldOutError(Exception):
    def __init__(self, name: str) -> None:
        super().__init__(f"no {name}")
        self.name = name


@task
async def echo(value: int) -> int:
    return value


@task(backoff=Backoff(initial=0.001))
async def flaky(failures: int, context: WorkerContext = CONTEXT) -> int:
    if context.attempt_number < failures:
        raise ConnectionError("not yet")
    return context.attempt_number


@task
async def idempotency_key(context: WorkerContext = CONTEXT) -> str:
    return context.idempotency_key


patient = flaky.with_options(retries=1)


@workflow
async def optional() -> list[int]:
    attempts = [await flaky.with_options(retries=2, timeout=7)(2), await patient(1)]
    chosen = flaky.with_options(retries=len(attempts) + 1)
    attempts.append(await chosen(3))
    try:
        await flaky(1)
    except ConnectionError:
        return attempts
    return []


@workflow
async def names() -> list[str | None]:
    run = current_run()
    await echo(1)
    return [run.id, run.key, run.parent_id]


@workflow
async def family() -> list[str | None]:
    return [*await names.with_options(key="first")(), current_run().parent_id]


@workflow
async def listener(count: int) -> list[int]:
    return [await receive("number", int) for _ in range(count)]


@workflow
async def subscriber(topic: str) -> list[int]:
    return [await receive("news", int, key=topic), await receive("news", int, key=topic)]


@workflow(masked="count")
async def discreet(count: int) -> None:
    await listener.with_options(key="discreet").start(count)


@workflow(retention=0)
async def fleeting() -> None:
    await listener.with_options(key="survivor").start(1)


@workflow
async def announcer() -> None:
    await send_event("number", 7, run_key="latecomer")


@workflow
async def launcher(key: str, count: int) -> list[str]:
    ids = [await listener.with_options(key=key).start(count) for _ in range(2)]
    await receive("end")
    return [*ids, await names.start()]


@workflow
async def sender(key: str, numbers: list[int]) -> str:
    try:
        for number in numbers:
            await send_event("number", number, run_key=key)
    except LookupError as error:
        return str(error)
    return "sent"


@workflow
async def publisher(topic: str) -> None:
    await send_event("news", 1, key=topic)
    await send_event("news", 2, key=topic)


@workflow
async def careless(id: str) -> list[str]:
    errors = []
    for call in (send_event("number", "text", run_id=id), names.with_options(key=id).start()):
        try:
            await call
        except (ValueError, TypeError) as error:
            errors.append(f"{type(error).__name__}: {error}")
    return errors


@workflow
async def cart() -> int:
    total, is_closed = 0, False

    @on_request("add")
    async def add(item: Item) -> Item:
        nonlocal total
        if item.name == "unicorn":
            raise SoldOutError(item.name)
        count = await echo(item.count)
        total += count
        return Item(item.name, count * 2)

    @on_request("hang")
    async def hang() -> None:
        await until(lambda: False)

    @on_request("close")
    def close() -> int:
        nonlocal is_closed
        is_closed = True
        return total

    await until(lambda: is_closed)
    return total


@workflow  # noqa: RET503
async def collector(seen: list[int], keys: list[str], count: int) -> tuple[list[int], list[str]]:
    """Continues as new as soon as it has got an event."""
    before = len(seen)

    @on("item")
    def add(number: int) -> None:
        seen.append(number)

    @on_request("add")
    def add_and_count(number: int) -> int:
        seen.append(number)
        return len(seen)

    await until(lambda: len(seen) > before)
    keys.append(await idempotency_key())
    if len(seen) >= count:
        return seen, keys
    async with asyncio.TaskGroup():
        collector.continue_as_new(seen, keys, count)


@workflow
async def reader(topic: str, seen: list[int]) -> list[int]:
    seen.append(await receive("news", int, key=topic))
    if len(seen) < 3:
        reader.continue_as_new(topic, seen)
    return seen


@workflow
async def reading_parent(topic: str) -> list[int]:
    return await reader(topic, [])


@workflow
async def approvals(left: int) -> None:
    await ask(Approval, user="ada")
    approvals.continue_as_new(left - 1)


@workflow  # noqa: RET503
async def till(total: int, is_patient: bool) -> int:
    """Continues as new while a handler waits."""
    has_begun = False

    @on_request("add")
    async def add(number: int) -> int:
        nonlocal total, has_begun
        has_begun = True
        await receive("go")
        number = await echo(number)
        total += number
        return total

    await until(lambda: has_begun or total == 6)
    if total == 6:
        return total
    if is_patient:
        await finish_handlers()
    till.continue_as_new(total, is_patient)


@workflow
async def stubborn(is_early: bool) -> None:
    """Is cancelled before it continues as new, or on its way out."""
    try:
        if is_early:
            with contextlib.suppress(asyncio.CancelledError):
                await receive("go")
        stubborn.continue_as_new(is_early)
    except asyncio.CancelledError:
        await emit("cleaned")
        raise
    finally:
        if not is_early:
            with contextlib.suppress(asyncio.CancelledError):
                await receive("go")


@workflow
async def outdated(month: int) -> str:
    await receive("go")
    await echo(month)
    outdated.continue_as_new(month + 1)


@workflow
async def ticker(count: int) -> None:
    await emit("tick", count)
    if count == 0:
        await receive("go")
        ticker.continue_as_new(1)


@workflow
async def lengthy(steps: int) -> int:
    for _ in range(steps):
        await send_event("number", 1, run_id=current_run().id)
    if steps:
        lengthy.continue_as_new(0)
    return await receive("number", int)


@workflow
async def nested(left: int) -> int:
    return await echo(0) if left == 0 else 1 + await nested(left - 1)


class Stock:
    """Has a resource that cannot be stored."""

    def __init__(self, count: int) -> None:
        self.lock, self.count = threading.Lock(), count

    @task(retries=1)
    def take(self, count: int) -> int:
        with self.lock:
            return self.count - count


class Prices:
    def __init__(self) -> None:
        self.lock, self.factor = threading.Lock(), 3

    @task
    async def price(self, count: int) -> int:
        return count * self.factor


prices = Prices()


@workflow
async def with_methods() -> int:
    return await prices.price(await Stock.take.with_options(timeout=9)(2))


@workflow
async def ledger() -> list[int]:
    booked: list[int] = []
    is_closed = False

    @on("book")
    async def book(number: int) -> None:
        nonlocal is_closed
        booked.append(await echo(10 // number))
        is_closed = is_closed or number == 5
        try:
            await asyncio.sleep(3600)
        finally:
            booked.append(0)

    await until(lambda: is_closed)
    return booked.copy()


@workflow
async def straight() -> int:
    """Has only calls for which the server could do without a worker, if they had no options."""
    first = await flaky.with_options(retries=1)(1)
    return await keyed_child(first)


@workflow
async def identity(number: int) -> int:
    return number if current_run().key == "only" else -1


keyed_child = identity.with_options(key="only")
