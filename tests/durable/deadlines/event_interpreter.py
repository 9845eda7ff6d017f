"""Has a workflow execute a plan of waits. Plain asyncio executes the same functions, with queues for the events."""

import asyncio
import contextlib
import json

from littlehorse.durable import ask, receive, workflow
from tests.durable.deadlines.event_plans import ADDRESSES, END, Wait, event_of
from tests.durable.deadlines.interpreter import Consent
from tests.durable.deadlines.plans import HOUR


def seconds_left(start: int, due: int | None) -> float:
    """A server needs a moment to begin the timer, so the wait ends a second early."""
    return 0 if due is None else start + due - 1 - asyncio.get_running_loop().time()


async def next_event(seed: int, branch: int, address: str, timeout: float | None = None) -> object:
    if address != "plain":
        return await receive("keyed", key=event_of(seed, branch, address)[1], timeout=timeout)
    return await receive("second" if branch else "first", timeout=timeout)


async def stored_events(seed: int, branch: int, address: str) -> list[object]:
    contents = []
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(0):
            while True:
                contents.append(await next_event(seed, branch, address))
    return contents


async def outcome_of(seed: int, start: int, branch: int, wait: Wait) -> object:
    seconds = seconds_left(start, wait.due)
    try:
        match wait.form:
            case "keyword":
                return await next_event(seed, branch, wait.address, seconds)
            case "block":
                async with asyncio.timeout_at(start + (wait.due or 0)):
                    return await next_event(seed, branch, wait.address)
            case "wait_for":
                return await asyncio.wait_for(next_event(seed, branch, wait.address), seconds)
            case "drain":
                return await stored_events(seed, branch, wait.address)
        await ask(Consent, user=f"{seed}-{branch}", timeout=seconds)
    except TimeoutError:
        return "timed out"
    return "answered"


async def execute(seed: int, start: int, branch: int, waits: list[Wait]) -> list[object]:
    outcomes = [await outcome_of(seed, start, branch, wait) for wait in waits]
    await asyncio.sleep(seconds_left(start, END * HOUR))
    return [*outcomes, *[await stored_events(seed, branch, address) for address in ADDRESSES]]


@workflow
async def waiter(seed: int, start: int, branches: list[list[Wait]]) -> str:
    """`start` is the time of tick 0."""
    return json.dumps(await asyncio.gather(*(execute(seed, start, *branch) for branch in enumerate(branches))))


@workflow
async def neighbour() -> list[str]:
    return [await receive("first", str), await receive("second", str), await receive("keyed", str, key="neighbour")]
