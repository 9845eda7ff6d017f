"""The program of the soak. Its tasks write their effects to a ledger, and have default options unless workers die."""

import asyncio
import contextlib
import os
import random
import time
from pathlib import Path

from littlehorse.durable import CONTEXT, on, set_task_defaults, task, until, workflow
from littlehorse.worker import WorkerContext
from tests.server.cluster.live.workers.soak.ledger import (
    CALL_SECONDS,
    LEDGER,
    PARCELS,
    RECORDS_ENDS,
    SLOW_CALL,
    WITH_RETRIES,
)

if WITH_RETRIES in os.environ:
    set_task_defaults(retries=5, timeout=20)
elif RECORDS_ENDS in os.environ:
    set_task_defaults(retries=5)


def record(order: str, step: str, context: WorkerContext) -> None:
    """Is the effect of a task. A line this short is appended atomically."""
    with open(os.environ[LEDGER], "a") as ledger:
        ledger.write(f"{order} {step} {context.unique_idempotency_key}\n")


def pause() -> float:
    """Returns how long another system takes. A few calls outlast the drain time of a worker."""
    with contextlib.suppress(FileNotFoundError):
        Path(os.environ[LEDGER]).with_name(SLOW_CALL).unlink()
        return 3
    return 2 if random.random() < 0.01 else random.uniform(0, float(os.environ[CALL_SECONDS]))


@task
async def call(order: str, step: str, context: WorkerContext = CONTEXT) -> str:
    """Has its effect before it ends, so that a cancellation cannot prevent it, unless only ends are recorded."""
    if RECORDS_ENDS in os.environ:
        await asyncio.sleep(pause())
        record(order, step, context)
    else:
        record(order, step, context)
        await asyncio.sleep(pause())
    return step


@task
def charge(order: str, context: WorkerContext = CONTEXT) -> str:
    """Does the same in a thread."""
    record(order, "charge", context)
    time.sleep(pause())
    return "charge"


@workflow
async def shipment(order: str) -> list[str]:
    """Executes tasks at the same time."""
    return await asyncio.gather(*[call(order, f"parcel-{number}") for number in range(PARCELS)])


@workflow
async def purchase(order: str) -> list[str]:
    """Returns the steps that it has executed, of which one is in a handler and some are in a child run."""
    tips = []

    @on("tip")
    async def on_tip(step: str) -> None:
        tips.append(await call(order, step))

    steps = [await call(order, "reserve"), await charge(order)]
    steps += await shipment(order)
    await until(lambda: len(tips) > 0)
    return [*steps, *tips, await call(order, "book")]
