"""Defines a task that another module imports."""

from littlehorse.durable import task


@task(retries=1)
async def debit(cents: int) -> str:
    return "real"
