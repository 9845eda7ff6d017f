"""Defines a payment without retries for `lh work`. The bank notes each execution in the file that `BANK` names."""

import asyncio
import os
import time
import uuid

from littlehorse.durable import CONTEXT, task, workflow
from littlehorse.worker import WorkerContext


def _note(*words: str) -> None:
    with open(os.environ["BANK"], "a") as file:
        file.write(" ".join(words) + f" at {time.time():.3f}\n")


@task
async def charge(order: str, seconds: float, context: WorkerContext = CONTEXT) -> str:
    """Returns a receipt that no other execution has."""
    receipt = uuid.uuid4().hex
    _note(order, "began", receipt, f"as attempt {context.attempt_number} of {context.unique_idempotency_key}")
    await asyncio.sleep(seconds)
    _note(order, "returned", receipt)
    return receipt


@workflow(searchable="batch")
async def pay(order: str, batch: str, seconds: float) -> str:
    """Charges once."""
    return await charge(order, seconds)
