"""Has a workflow execute a plan. Plain asyncio executes the same functions, with other tasks and forms."""

import asyncio
import sys
from collections import defaultdict
from dataclasses import dataclass

from littlehorse.durable import RetryAfter, ask, on, shielded, task, workflow
from littlehorse.exceptions import LHTaskException
from tests.durable.deadlines.plans import HOUR, PERIOD, Effect, Node, next_tick

TASK_OPTIONS = {"retries": 100, "timeout": 1000 * HOUR}

HAS_CURRENT_WAIT_FOR = sys.version_info >= (3, 12)
"""Workflows have the `wait_for` of the newest Python. The earlier function starts a task of its own."""


class Declined(LHTaskException):
    def __init__(self) -> None:
        super().__init__("declined", "no")


@dataclass
class Consent:
    is_given: bool


class Outside:
    """What tasks see. The test moves its clock."""

    def __init__(self) -> None:
        self.reset(0)

    def reset(self, first_tick: int) -> None:
        self.first_tick = self.tick = first_tick
        self.effects = defaultdict[int, set[Effect]](set)

    def attempt(self, seed: int, slot: int, called: int) -> None:
        """Succeeds only at its slot. An attempt at the tick of its call may race with a cancellation at that tick."""
        if self.tick > called:
            self.effects[seed].add(Effect(slot, self.tick - self.first_tick))
        if self.tick == called or self.tick % PERIOD != slot:
            raise RetryAfter((next_tick(slot, self.tick) - self.tick) * HOUR)


OUTSIDE = Outside()


@task(**TASK_OPTIONS)
async def retrying(seed: int, slot: int, called: int) -> None:
    OUTSIDE.attempt(seed, slot, called)


@task(**TASK_OPTIONS)
def threaded(seed: int, slot: int, called: int) -> None:
    OUTSIDE.attempt(seed, slot, called)


@task(**TASK_OPTIONS)
async def declining(seed: int, slot: int, called: int) -> None:
    OUTSIDE.attempt(seed, slot, called)
    raise Declined


@task(**TASK_OPTIONS)
def queued(seed: int, slot: int, called: int) -> None:
    OUTSIDE.attempt(seed, slot, called)


@task(**TASK_OPTIONS)
async def limited(seed: int, slot: int, called: int) -> None:
    OUTSIDE.attempt(seed, slot, called)


@task(**TASK_OPTIONS)
def paused(seed: int, slot: int, called: int) -> None:
    OUTSIDE.attempt(seed, slot, called)


def now() -> int:
    return int(asyncio.get_running_loop().time() / HOUR)


def seconds_until(slot: int) -> float:
    return next_tick(slot, now()) * HOUR + 1 - asyncio.get_running_loop().time()


async def join(branches: list[asyncio.Task[str]]) -> None:
    """Waits for branches despite any cancellation, so that none outlives its workflow."""
    cancellation = None
    while not all(branch.done() for branch in branches):
        try:
            await asyncio.wait(branches)
        except asyncio.CancelledError as error:
            cancellation = error
    for branch in branches:
        if not branch.cancelled():
            branch.exception()
    if cancellation is not None:
        raise cancellation


async def execute_leaf(seed: int, node: Node) -> str:
    if node.kind == "sleep":
        await asyncio.sleep(seconds_until(node.slot))
    elif node.kind == "form":
        await ask(Consent, user=f"{seed}-{node.slot}")
    else:
        tasks = (retrying, threaded, declining, queued, limited, paused)
        await {function.__name__: function for function in tasks}[node.kind](seed, node.slot, now())
    return str(node.slot)


async def race(node: Node, rivals: list[asyncio.Task[str]]) -> str:
    try:
        if node.kind == "race":
            await asyncio.wait(rivals, return_when=asyncio.FIRST_COMPLETED)
        else:
            await asyncio.wait(rivals, timeout=seconds_until(node.slot))
        finished = [rival for rival in rivals if rival.done()]
    finally:
        for rival in rivals:
            rival.cancel()
        await join(rivals)
    return "|".join([rival.result() for rival in finished])


async def execute(seed: int, node: Node) -> str:
    if not node.parts:
        return await execute_leaf(seed, node)
    parts = (execute(seed, part) for part in node.parts)
    match node.kind:
        case "sequence":
            return f"{await next(parts)},{await next(parts)}"
        case "group":
            async with asyncio.TaskGroup() as group:
                branch = group.create_task(next(parts))
                own = await next(parts)
            return f"{branch.result()}&{own}"
        case "gather":
            results = await asyncio.gather(next(parts), next(parts), return_exceptions=True)
            return "+".join([result if isinstance(result, str) else type(result).__name__ for result in results])
        case "race" | "wait":
            return await race(node, [asyncio.create_task(part) for part in parts])
        case "fallback":
            try:
                return await next(parts)
            except Exception as error:
                return f"{type(error).__name__}>{await next(parts)}"
        case "timeout" if HAS_CURRENT_WAIT_FOR and node.slot % 2:
            return await asyncio.wait_for(next(parts), seconds_until(node.slot))
        case "timeout":
            async with asyncio.timeout(seconds_until(node.slot)):
                return await next(parts)
        case "child":
            return await child(seed, node.parts[0])
        case "finally":
            try:
                return await next(parts)
            finally:
                await next(parts)
        case "shield":
            protected = asyncio.create_task(next(parts))
            try:
                return await asyncio.shield(protected)
            finally:
                await join([protected])
    with shielded():
        result = await next(parts)
    return await asyncio.sleep(seconds_until(node.slot), result)


@workflow
async def child(seed: int, node: Node) -> str:
    return await execute(seed, node)


@workflow
async def root(seed: int, plan: Node) -> str:
    if plan.kind != "event":
        return await execute(seed, plan.parts[0])
    work = asyncio.create_task(execute(seed, plan.parts[0]))

    @on("stop")
    def stop() -> None:
        work.cancel()

    await asyncio.wait([work])
    return "stopped" if work.cancelled() else work.result()
