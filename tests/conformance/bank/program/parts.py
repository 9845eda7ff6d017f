"""The tasks, children and agents from which programs are generated. Only `retries` and `timeout` are ever set."""

import asyncio
import contextlib
from functools import partial

import ledger

from littlehorse.agents import DurableLoop, Loop, worker_context
from littlehorse.client import Client
from littlehorse.durable import CONTEXT, receive, task, workflow
from littlehorse.worker import WorkerContext


async def _await_answer() -> None:
    while ledger.is_slow():  # noqa: ASYNC110  # another process ends the wait
        await asyncio.sleep(0.02)


@task
async def announce() -> None: ...


@task(retries=3)
async def pay(entry: str, context: WorkerContext = CONTEXT) -> None:
    ledger.book(entry, context.unique_idempotency_key)
    await _await_answer()


@task
async def pay_without_key(entry: str) -> None:
    ledger.book(entry)
    await _await_answer()


@task
async def pay_after_rescue(entry: str, context: WorkerContext = CONTEXT) -> None:
    ledger.book(entry, context.unique_idempotency_key)
    await _await_answer()
    ledger.fail_once(entry)


@task(retries=3)
async def pay_in_task(entry: str) -> None:
    await pay(entry)
    await pay(entry)
    ledger.fail_once(entry)


@task(retries=3)
def pay_in_job(entry: str) -> None:
    with Client() as client:
        client.run_task(pay, entry).result()
    ledger.fail_once(entry)


@task(retries=3)
def pay_in_started_run(entry: str) -> None:
    with Client() as client:
        client.start("pay-in-child", inputs={"entry": entry}).result()
    ledger.fail_once(entry)


@task(retries=3)
async def pay_in_checkpoints(entry: str, context: WorkerContext = CONTEXT) -> None:
    def open_account(_: object) -> None:
        ledger.book(f"account {entry}", f"{context.unique_idempotency_key}/account")

    def charge(_: object) -> None:
        ledger.book(entry, f"{context.unique_idempotency_key}/charge")

    if not ledger.has(f"account {entry}"):
        await context.execute_and_checkpoint(open_account)
    ledger.fail_once(entry)
    await context.execute_and_checkpoint(charge)
    await _await_answer()


@task(retries=3, timeout=1)
def pay_slowly(entry: str) -> None:
    if not ledger.has(entry):
        if ledger.is_first(entry):
            ledger.take_too_long(entry, 2.5)
        ledger.book(entry)
    ledger.note("seen", f"after {entry}")


@task
def reserve_slowly(entry: str, context: WorkerContext = CONTEXT) -> None:
    ledger.note("seen", f"reserving {entry}")
    ledger.take_too_long(entry, 2.5)
    ledger.book(entry, context.unique_idempotency_key)


@task(retries=3)
def release(entry: str, context: WorkerContext = CONTEXT) -> None:
    if ledger.has(entry):
        ledger.book(f"released {entry}", context.unique_idempotency_key)
    ledger.note("seen", f"after {entry}")


@task(retries=3)
async def await_reservation(entry: str) -> None:
    while f"reserving {entry}" not in ledger.lines("seen"):  # noqa: ASYNC110  # another task ends the wait
        await asyncio.sleep(0.02)


async def _cut_short(entry: str, limit: asyncio.Timeout) -> None:
    """Lets a timeout expire once the reservation has begun, however busy the machine is."""
    await await_reservation(entry)
    with contextlib.suppress(RuntimeError):  # the block has ended
        limit.reschedule(asyncio.get_running_loop().time())


@workflow
async def pay_and_compensate(entry: str) -> None:
    try:
        async with asyncio.timeout(None) as limit:
            watch = asyncio.create_task(_cut_short(entry, limit))
            await reserve_slowly(entry)
    except TimeoutError:
        pass
    await watch
    await release(entry)


@workflow
async def pay_in_child(entry: str) -> None:
    await pay(entry)


@workflow
async def pay_if_confirmed(entry: str) -> None:
    if await receive("confirmed", bool, key="customer"):
        await pay(entry)


async def _pay_as_tool(entry: str) -> None:
    ledger.book(entry, worker_context().unique_idempotency_key)
    await _await_answer()


async def _act(loop: Loop, prompt: str) -> str:
    await loop.tool("pay", {"entry": prompt}, partial(_pay_as_tool, prompt))
    return "paid"


cashier = DurableLoop(_act, name="cashier")


@task(retries=3)
async def pay_in_agent_in_task(entry: str) -> None:
    await cashier(entry)
    ledger.fail_once(entry)


@task
async def is_open(entry: str) -> bool:
    return not ledger.has(entry)


@task
async def pay_late(entry: str) -> None:
    await _await_answer()
    ledger.book(entry)


@workflow
async def pay_open_invoice() -> None:
    if await is_open("invoice"):
        await pay_late("invoice")
