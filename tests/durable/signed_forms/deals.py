"""Two versions of a workflow that follows a script, and of its child, for `test_generated_trees.py`."""

from dataclasses import dataclass
from datetime import timedelta

from littlehorse.durable import ask_signed, receive, task, workflow

CHILD_RETENTION = timedelta(days=1)
RETENTION = timedelta(days=50)
SURCHARGE = 89_100


@dataclass
class Verdict:
    approved: bool


@task(retries=0)
async def book(euros: int) -> int:
    raise ConnectionError("The ledger is closed")


@task
async def transfer(euros: int) -> int:
    return euros


@workflow(retention=CHILD_RETENTION)
async def review(customer: str, euros: int, depth: int) -> None:
    if depth:
        await review(customer, euros, depth - 1)
    else:
        await ask_signed(Verdict, group=customer, shows=["customer", "euros"])


async def perform(action: str, customer: str, euros: int) -> None:
    if action == "sign":
        await ask_signed(Verdict, group=customer, shows=["customer", "euros"])
    elif action == "book":
        await book(euros)
    else:
        await review(customer, euros, int(action == "grandchild"))


@workflow(name="deal", retention=RETENTION)
async def first_deal(customer: str, euros: int, note: str, script: list[str]) -> int:
    for position, action in enumerate(script):
        await receive("go", None)
        if action == "renew":
            await first_deal.continue_as_new(customer, euros, note, script[position + 1 :])
        await perform(action, customer, euros)
    await receive("go", None)
    return await transfer(euros)


@workflow(name="deal", retention=RETENTION)
async def second_deal(customer: str, euros: int, note: str, script: list[str]) -> int:
    for position, action in enumerate(script):
        await receive("go", None)
        if action == "renew":
            await second_deal.continue_as_new(customer, euros, note, script[position + 1 :])
        await perform(action, customer, euros)
    await receive("go", None)
    return await transfer(euros + SURCHARGE)


@workflow(name="review", retention=CHILD_RETENTION)
async def second_review(customer: str, euros: int, depth: int) -> None:
    if depth > 0:
        await second_review(customer, euros, depth - 1)
    else:
        await ask_signed(Verdict, group=customer, shows=["customer", "euros"])
