"""Tasks that record their calls in a folder, and end when the test lets them."""

import asyncio
import contextlib
import os
import subprocess
import time
from pathlib import Path

from littlehorse.durable import CONTEXT, each, on, receive, task, until, workflow
from littlehorse.worker import WorkerContext


class Declined(Exception):
    """An answer of the bank."""


def begin(path: str) -> None:
    with open(path, "a") as calls:
        print(os.getpid(), file=calls)


def order(path: str) -> str:
    return Path(f"{path}.go").read_text() if Path(f"{path}.go").exists() else ""


def hold(path: str) -> str:
    """Returns the text of `release`."""
    begin(path)
    while not order(path) and Path(path).exists():
        time.sleep(0.02)
    if order(path) == "decline":
        raise Declined("no funds")
    return order(path)


@task
def in_thread(path: str) -> str:
    return hold(path)


@task
def in_process(path: str) -> str:
    return hold(path)


@task
async def in_loop(path: str) -> str:
    begin(path)
    while not order(path):  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    return order(path)


@task
def checkpoint_in_thread(path: str, context: WorkerContext = CONTEXT) -> str:
    receipt = context.checkpoint(lambda _: hold(path))
    return "cancelled" if context.cancelled else receipt


@task(retries=1)
async def checkpoints_in_loop(path: str, context: WorkerContext = CONTEXT) -> str:
    """The second checkpoint waits for the write of the first."""
    calls = [context.execute_and_checkpoint(lambda _: asyncio.to_thread(hold, path), key) for key in "ab"]
    return " ".join(await asyncio.gather(*calls))


@task(timeout=600)
async def blocking(path: str) -> str:
    return hold(path)


@task(masked=["return"])
def secret(path: str) -> str:
    return hold(path)


@task
def in_subprocess(path: str) -> int:
    script = 'echo $$ >> "$0"; until [ -e "$0.go" ]; do sleep 0.05; done'
    return subprocess.call(["sh", "-c", script, path])


@task
def undo(path: str) -> None:
    begin(f"{path}.undone")


@task
def process_id() -> int:
    return os.getpid()


@workflow
async def payment(path: str) -> str:
    try:
        return await in_thread(path)
    except Declined as error:
        return str(error)


@workflow
async def plain(path: str) -> str:
    return await in_thread(path)


@workflow
async def parent(path: str) -> str:
    return await payment(path)


@workflow
async def pair(first: str, second: str) -> list[str]:
    return list(await asyncio.gather(in_thread(first), in_thread(second)))


@workflow
async def gathered(paths: list[str]) -> list[str]:
    return await asyncio.gather(*[in_thread(path) for path in paths])


@workflow
async def in_lanes(paths: list[str]) -> list[str]:
    return await each((in_thread(path) for path in paths), at_once=12)


@workflow
async def children(paths: list[str]) -> list[str]:
    return await asyncio.gather(*[payment(path) for path in paths])


@workflow
async def saga(path: str) -> str:
    try:
        return await in_thread(path)
    except Exception:
        await undo(path)
        raise


@workflow
async def account() -> list[str]:
    receipts: list[str] = []

    @on("pay")
    async def pay(path: str) -> None:
        receipts.append(await in_thread(path))

    await until(lambda: len(receipts) > 0)
    return receipts


@workflow
async def long_saga(path: str) -> None:
    """Has so many later steps that the failed one would leave the record of the run."""
    with contextlib.suppress(Exception):
        await secret(path)
    for _ in range(40):
        await process_id()
    await receive("end")
