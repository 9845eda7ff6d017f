"""Workflows about which activations keep notes: shortcuts, masks, repairs, migrations and large variables."""

import asyncio
import hashlib
from dataclasses import dataclass

from littlehorse.durable import CONTEXT, ask, each, external_task, receive, task, workflow
from littlehorse.testing import until
from littlehorse.worker import WorkerContext
from tests.released.workflows.waiting import CENTURY_SECONDS, EFFECTS, Approval, Declined, charge, cleanup, pack, ship

RACE_SECONDS = 5


@dataclass
class Stock:
    names: list[str]


@external_task(name="pack")
async def pack_far(text: str) -> str:
    """The task `pack`, as another program would declare it."""
    raise NotImplementedError


@external_task(name="ship")
async def ship_far(text: str) -> str:
    """The task `ship`, likewise."""
    raise NotImplementedError


@task
async def fragile(text: str, context: WorkerContext = CONTEXT) -> str:
    """Fails until the runs are saved."""
    return await pack.function(text, context)


@task(masked="return")
async def issue_token() -> str:
    """Returns a secret."""
    return "token-0123456789"


@workflow
async def shortcuts(items: list[str]) -> str:
    """After one activation, the server takes it into a loop inside `finally`. A worker must compute the result."""
    text = items[0].title()
    try:
        text += await pack("first")
    finally:
        for item in items:
            text += await ship(item)
    return text.swapcase()


@workflow
async def only_shortcuts(items: list[str]) -> str:
    """Has had no activation when it waits inside `except`."""
    text = ""
    try:
        await charge(4)
    except Declined as error:
        for item in items:
            text += await ship(item)
        return f"{text.lower()} {error.code}"
    return "charged"


@workflow
async def standalone(items: list[str]) -> list[str]:
    """Needs no worker of its own, and waits in a fan-out."""
    await pack_far("first")
    return await each((ship_far(item) for item in items), at_once=2)


@workflow
async def cancelled_behind(items: list[str]) -> str:
    """Is cancelled at a child run to which shortcuts have led, and whose cleanup waits."""
    text = items[0].title()
    try:
        for item in items:
            text += await pack(item)
            await cleanup("wait")
    finally:
        await pack(text.swapcase())
    return text


@task
def linger(number: int, context: WorkerContext = CONTEXT) -> str:
    """Ends when it is cancelled, with a result that needs a request of its own."""
    EFFECTS[context.wf_run_id.id].append(f"lingering {number}")
    until(lambda: context.cancelled, "the task is cancelled", 50)
    return "text " * 120_000


@workflow
async def lingering(text: str) -> None:
    """Is cancelled where shortcuts have taken it. Its first activation does not learn yet where that is."""
    try:
        for number in range(2):
            await linger(number)
    finally:
        await pack(text.title())


@workflow
async def reminded() -> bool:
    """Has a reminder for its user task."""
    answer = await ask(Approval, user="ada", remind=lambda: pack("reminder"), remind_after=3 * CENTURY_SECONDS)
    return answer.approved


@workflow
async def derived_secret() -> int:
    """Keeps a masked result, and what it has derived from it."""
    token = await issue_token()
    header = f"Bearer {token}".strip()
    await ship("public")
    return len(header)


@workflow
async def large_variable(count: int) -> int:
    """Changes a large list in place, once before an event and once before a task."""
    numbers = list(range(count))
    await pack("filled")
    numbers.append(1)
    await receive("go")
    numbers.append(2)
    await ship("changed")
    return sum(numbers)


@workflow
async def large_operand() -> str:
    """Has a variable that shortcuts read, and that is too large to check at each activation."""
    stock = Stock(["name " * 1000] * 10)
    await ship("counted")
    return await pack(stock.names[0][:4]) + await pack(f"{len(stock.names)}")


@workflow
async def large_state(count: int) -> str:
    """Has rows that do not fit into one request."""
    digests = [hashlib.sha512(str(number).encode()).hexdigest() for number in range(count)]
    await pack("hashed")
    await ship("large")
    return digests[-1][:8]


@workflow
async def failing(text: str) -> str:
    """Fails at a task, after one that a rescue must not repeat."""
    return (await pack(text)).lower() + await fragile("again")


@workflow
async def dividing(by: int) -> int:
    """Fails in its own code until a variable is corrected."""
    await pack("counted")
    return divmod(12, by)[0]


@workflow
async def postponing() -> list[str]:
    """One call of `each` has failed while the other one waits."""

    async def handle(item: str) -> str:
        return await (ship(item) if item == "late" else fragile(item))

    return await each((handle(item) for item in ("fragile", "late")), at_once=2)


@workflow
async def timed_out() -> str:
    """Has caught a timeout."""
    try:
        async with asyncio.timeout(0.01):
            return await receive("word", str)
    except TimeoutError:
        return await ship("too late")


@workflow
async def racing() -> str:
    """Fails in a race with a timer, which its rescue starts again."""

    async def work() -> str:
        return await fragile("raced") + await ship("won")

    working = asyncio.create_task(work())
    timer = asyncio.create_task(asyncio.sleep(RACE_SECONDS))
    await asyncio.wait([working, timer], return_when=asyncio.FIRST_COMPLETED)
    return await working


@workflow
async def rivalled() -> str:
    """Has caught the failure of a task that raced with a timer."""
    working = asyncio.create_task(charge(8))
    timer = asyncio.create_task(asyncio.sleep(3600))
    await asyncio.wait([working, timer], return_when=asyncio.FIRST_COMPLETED)
    timer.cancel()
    return await ship(str(working.exception()))


@workflow(name="moved")
async def moved_before(text: str) -> str:
    """The version on which the run begins. Shortcuts take it to the event."""
    packed = await pack(text.title())
    await pack("second")
    word = await receive("word", str)
    return f"{packed} {word}".title()


@workflow(name="moved")
async def moved(text: str) -> str:
    """The version to which the run is migrated."""
    packed = await pack(text.title())
    await pack("second")
    word = await receive("word", str)
    return await pack(f"{packed} {word} moved".title())
