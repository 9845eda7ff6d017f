"""Workflows that wait for tasks, times, events, people, branches and child runs."""

import asyncio
from collections import defaultdict
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal

from littlehorse.durable import (
    CONTEXT,
    Backoff,
    Limit,
    UserTaskCancelled,
    ask,
    each,
    emit,
    external_task,
    on,
    receive,
    task,
    until,
    workflow,
)
from littlehorse.worker import WorkerContext

DAY_SECONDS = 24 * 3600
# A timer of this length is still pending on any day on which the test runs.
CENTURY_SECONDS = 36_525 * DAY_SECONDS
# The texts that tasks have received in this process, by the id of the outermost run.
EFFECTS: dict[str, list[str]] = defaultdict(list)


@dataclass
class Payment:
    """The content of an event."""

    amount: Decimal
    at: datetime


@dataclass
class Approval:
    """A form."""

    approved: bool
    comment: str = ""


class Declined(Exception):
    """A business exception with an attribute."""

    def __init__(self, code: int) -> None:
        super().__init__(f"declined with {code}")
        self.code = code


def _record(text: str, context: WorkerContext) -> str:
    run_id = context.wf_run_id
    while run_id.HasField("parent_wf_run_id"):
        run_id = run_id.parent_wf_run_id
    EFFECTS[run_id.id].append(text)
    return text.upper()


@task
async def pack(text: str, context: WorkerContext = CONTEXT) -> str:
    """The released workers execute this task."""
    return _record(text, context)


@task
async def ship(text: str, context: WorkerContext = CONTEXT) -> str:
    """The released workers leave this task in its queue."""
    return _record(text, context)


@task(retries=1, backoff=Backoff(initial=DAY_SECONDS, maximum=DAY_SECONDS))
async def insist(text: str, context: WorkerContext = CONTEXT) -> str:
    """Is retried long after a failure."""
    return _record(text, context)


@task
async def charge(code: int) -> str:
    """Always raises."""
    raise Declined(code)


@task(masked=["pin"])
async def unlock(pin: str) -> bool:
    """Checks a secret."""
    return pin == "4711"


@external_task
async def translate(text: str) -> str:
    """Another program executes this task."""
    raise NotImplementedError


async def translate_in_other_program(text: str) -> str:
    """The function of the external task."""
    return text[::-1]


async def handle(item: str) -> str:
    """Becomes part of its caller. Items that begin with `late` wait for `ship`."""
    packed = await pack(item)
    return await ship(f"{item} shipped") if item.startswith("late") else packed


@workflow(searchable=["item"])
async def deliver(item: str) -> str:
    """Two tasks in sequence."""
    packed = await pack(item)
    shipped = await ship(f"{packed} shipped")
    await emit("delivered", shipped)
    return shipped


@workflow
async def loop(items: list[str]) -> dict[str, str]:
    """Collects results in a loop."""
    results: dict[str, str] = {}
    for item in items:
        results[item] = await handle(item)
    return results


@workflow
async def external(text: str) -> str:
    """Needs no Python worker."""
    return await translate(text)


@workflow
async def retry(text: str) -> str:
    """One task with a retry."""
    return await insist(text)


@workflow
async def sleep(seconds: int) -> str:
    """Sleeps between two tasks."""
    before = await pack("before")
    await asyncio.sleep(seconds)
    return before + await pack("after")


@workflow
async def deadline() -> str:
    """Waits for an event, but not for ever."""
    try:
        async with asyncio.timeout(CENTURY_SECONDS):
            return await receive("word", str)
    except TimeoutError:
        return await pack("too late")


@workflow
async def words() -> str:
    """Takes two events with the same name after a third."""
    await receive("go")
    return f"{await receive('word', str)} {await receive('word', str)}"


@workflow
async def payment(reference: str) -> str:
    """Takes an event by its key."""
    await receive("go")
    paid = await receive("paid", Payment, key=reference)
    return f"{paid.amount * 2} on {paid.at:%Y-%m-%d}"


@workflow
async def basket() -> list[int]:
    """Handlers change its variables."""
    amounts: list[int] = []
    is_closed = False

    @on("add")
    def add(amount: int) -> None:
        amounts.append(amount)

    @on("close")
    def close() -> None:
        nonlocal is_closed
        is_closed = True

    await until(lambda: is_closed)
    return amounts


@workflow
async def approval() -> str:
    """Asks a person."""
    try:
        answer = await ask(Approval, group="support", notes="A refund")
    except UserTaskCancelled:
        return "nobody answered"
    return f"{answer.approved} {answer.comment}"


@workflow
async def gather() -> list[str]:
    """One branch has returned, one has raised, and one waits."""
    results = await asyncio.gather(handle("a"), charge(51), handle("late"), return_exceptions=True)
    return [f"({result})" if isinstance(result, BaseException) else result for result in results]


@workflow
async def fan_out(items: list[str]) -> list[str]:
    """Some calls have ended, two wait, and the others have not begun."""
    return await each((handle(item) for item in items), at_once=2)


@workflow
async def group() -> str:
    """One task of a group has ended."""
    async with asyncio.TaskGroup() as tasks:
        early = tasks.create_task(handle("a"))
        late = tasks.create_task(handle("late"))
    return f"{early.result()}, {late.result()}"


@workflow
async def failing_group() -> str:
    """One branch fails after an event, which cancels the other."""

    async def fail() -> None:
        await receive("go")
        await charge(5)

    async def wait() -> None:
        try:
            await receive("word", str)
        finally:
            await pack("cleaned")

    outcome = "no failure"
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail())
            tasks.create_task(wait())
    except* Declined as errors:
        outcome = f"{len(errors.exceptions)} declined"
    return outcome


@workflow
async def locks(items: list[str]) -> int:
    """One branch has the lock, one waits for it, and one for the semaphore. Without the lock, updates are lost."""
    lock = asyncio.Lock()
    semaphore = asyncio.Semaphore(2)
    total = 0

    async def add(item: str) -> None:
        nonlocal total
        async with semaphore, lock:
            before = total
            total = before + len(await ship(item))

    await asyncio.gather(*[add(item) for item in items])
    return total


@workflow
async def child(item: str) -> str:
    """Raises for the item `late failure`."""
    handled = await handle(item)
    if item == "late failure":
        await charge(7)
    return handled


@workflow
async def parent(items: list[str]) -> str:
    """Waits for child runs, and catches the exception of one."""
    try:
        return ", ".join(await asyncio.gather(*[child(item) for item in items]))
    except Declined as error:
        return f"child {error.code}"


@workflow
async def saga() -> str:
    """Compensates inside `except`, and uses the exception afterwards."""
    undo = []
    try:
        await pack("reserve")
        undo.append(lambda: ship("release"))
        return await charge(42)
    except Declined as error:
        for step in undo:
            await step()
        return f"{error} ({error.code})"


@workflow
async def cleanup(ending: str) -> str:
    """Waits inside `finally`, with a result, an exception or a cancellation that is pending."""
    try:
        if ending == "raise":
            await charge(9)
        if ending == "wait":
            await receive("go")
        return await pack("result")
    finally:
        await ship("cleaned")


@workflow(masked=["pin"])
async def secret(pin: str) -> str:
    """Passes on a masked variable."""
    await receive("go")
    return "open" if await unlock(pin) else "locked"


@workflow(limits=Limit("one-at-a-time", running=1))
async def limited(text: str) -> str:
    """The second run waits for the first."""
    return await ship(text)


@workflow
async def report() -> str:
    """A schedule starts it."""
    return await pack("report")
