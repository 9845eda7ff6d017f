"""Workflows that fail with a given text, and workflows that wait for a person or an event."""

import asyncio
from dataclasses import dataclass

from littlehorse.durable import ask, on, task, until, workflow
from littlehorse.exceptions import LHTaskException


@task
async def transfer(text: str) -> None:
    raise ConnectionError(text)


@task
async def decline(text: str) -> None:
    raise LHTaskException("cancelled", text)


@workflow
async def payout(text: str) -> None:
    await transfer(text)


@workflow
async def batch(text: str) -> None:
    await asyncio.gather(payout(text), asyncio.sleep(3600))


@workflow
async def declined(text: str) -> None:
    await decline(text)


@workflow
async def checked(text: str) -> None:
    raise ValueError(text.encode().decode())  # only a worker knows the line


@workflow
async def grouped(text: str) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(transfer(text))


@workflow
async def pages(left: int) -> None:
    await (pages(left - 1) if left else transfer("the last page"))


@dataclass
class Approval:
    approved: bool


async def approve() -> Approval:
    return await ask(Approval, group="office")


@workflow
async def request(form: str) -> None:
    if form == "direct":
        async with asyncio.timeout(7200), asyncio.timeout(3600):
            await approve()
    elif form == "gather":
        await asyncio.wait_for(asyncio.gather(approve(), asyncio.sleep(60)), 3600)
    elif form == "group":
        async with asyncio.timeout(3600), asyncio.TaskGroup() as group:
            group.create_task(approve())
            async with asyncio.timeout(600):
                await asyncio.sleep(6000)
    elif form == "later":
        answer = asyncio.create_task(approve())
        await asyncio.sleep(0.01)
        await asyncio.wait_for(answer, 3600)
    else:
        await asyncio.wait_for(asyncio.shield(approve()), 3600)


@workflow
async def claim() -> None:
    is_withdrawn = False

    @on("withdraw")
    def withdraw() -> None:
        nonlocal is_withdrawn
        is_withdrawn = True

    await until(lambda: is_withdrawn)


@workflow
async def screened(text: str, is_late: bool) -> None:
    if is_late:
        raise ValueError(text)
    raise ValueError(text)
