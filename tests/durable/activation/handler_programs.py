"""Workflows whose handlers call a bank that may be down, and one that may never reach an `await`."""

import asyncio
import threading

from littlehorse.durable import finish_handlers, on, receive, task, workflow

is_down = False
calls: list[str] = []
gate = threading.Lock()


@task
async def call(name: str) -> str:
    calls.append(name)
    if is_down and name.startswith("book"):
        raise ConnectionError("the bank is down")
    return name


@task
async def check_card(number: str) -> None:
    if is_down:
        raise ConnectionError(f"cannot check {number}")


async def book_both() -> list[str]:
    return await asyncio.gather(call("book-1"), call("book-2"))


@workflow
async def account(booked: list[str]) -> list[str]:
    """Books what it is paid, in the way that the event names."""
    lock = asyncio.Lock()

    @on("paid")
    async def paid(how: str) -> None:
        await call("note")
        if how == "plain":
            booked.append(await call("book"))
        elif how == "gathered":
            booked.extend(await book_both())
        elif how == "locked":
            async with lock:
                booked.append(await call("book"))
        elif how == "caught":
            try:
                await call("book")
            except Exception:
                booked.append("caught")
        elif how == "undone":
            try:
                await call("book")
            finally:
                await call("undo")
        else:
            booked.append(str(1 / len(booked)))

    order = await receive("close", str)
    if order == "finish":
        await finish_handlers()
    if order == "renew":
        account.continue_as_new(booked)
    return booked


@workflow(masked=["card"])
async def wallet(card: str) -> None:
    """Has a secret in the error of its handler."""

    @on("check")
    async def check() -> None:
        await check_card(card)

    await receive("close", str)
    await finish_handlers()


@workflow
async def cart() -> int:
    """Reads its payment only after another event."""
    await receive("open")
    return await receive("amount", int)


def instalments(cents: int, rate: int) -> int:
    months = 0
    while cents > 0:
        try:
            cents -= rate  # endless
            months += 1
        except Exception:
            months = 0
    return months


@workflow
async def loan(rate: int) -> int:
    """Never ends for a rate of 0."""
    await call("before")
    return instalments(1000, rate)


def pass_gate() -> None:
    with gate:
        pass


@workflow
async def stalled() -> int:
    """Waits in C while the gate is locked."""
    pass_gate()
    return instalments(1000, 0)
