"""Workflows with lines that the server could execute by itself, and lines that no run reaches."""

import asyncio

from littlehorse.durable import task, workflow


@task
async def charge(cents: int) -> str:
    return f"receipt {cents}"


def fee(cents):
    if cents > 10:
        return 1
    return 0


async def collect(cents):
    for _ in range(3):
        try:
            receipt = await charge(cents + fee(cents))
            break
        except ValueError:
            await asyncio.sleep(5)
    return receipt


@workflow
async def order(cents: int) -> str:
    """Has a comprehension, a timer and a loop."""
    if cents > 1000:
        return "too much"
    receipts = [await collect(cents) for _ in range(2)]
    await asyncio.sleep(60)
    total = len(receipts)
    while total:
        total -= 1
        await charge(total)
    return receipts[0]


@workflow
async def chain(cents: int) -> str:
    await charge(cents)
    second = await charge(
        cents,
    )
    await charge(1)
    return second


@workflow
async def mixed(cents: int) -> str:
    doubled = cents * 2
    first = await charge(doubled)
    await charge(cents)
    await charge(2)
    return first
