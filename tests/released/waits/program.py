"""The program whose event types, keyed events, timeouts and unstarted calls a release has saved. Never edit it."""

import sqlite3

from littlehorse.durable import receive, task, workflow

CONNECTION = sqlite3.connect(":memory:", check_same_thread=False)


@workflow
async def refund() -> str:
    return await receive("approval", str)


@workflow
async def payment() -> str:
    return repr(await receive("approval"))


@workflow
async def contract() -> list[bool]:
    await receive("go", bool)
    return [await receive("answer", bool, key=department, timeout=0) for department in ("legal", "finance")]


@workflow
async def offer() -> str:
    try:
        return await receive("accepted", str, timeout=24 * 3600)
    except TimeoutError:
        return "expired"


@task
async def price() -> int:
    return 7


@workflow
async def quote() -> int:
    pending = price()
    await receive("go", bool)
    return await pending if pending else 0


@workflow
async def booking() -> None:
    with CONNECTION:
        await receive("go", bool)


WORKFLOWS = (refund, payment, contract, offer, quote, booking)
