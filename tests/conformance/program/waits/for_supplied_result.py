"""Calls a task that fails, so that an operator has to supply its result."""

from claims import Claim

from littlehorse.durable import task


@task
async def assess(number: str) -> Claim:
    raise ConnectionError("the assessor's reply was lost")


async def amendment(number: str) -> Claim | None:
    return await assess(number)
