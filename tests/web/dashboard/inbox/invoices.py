"""Workflows in which staff submit and approve invoices."""

import asyncio
from dataclasses import dataclass, field
from typing import Any

from littlehorse.durable import ask, ask_signed, receive, task, workflow

NOTES = """## Invoice from Acme
Compare it with [the order](https://shop.example/orders/7). It is due on **1 March**.

| Item | Euros |
|---|---|
| Paper | 400 |
| Toner | 500 |

* Check the IBAN
* See https://shop.example/rules."""


@dataclass
class Submission:
    euros: int
    invoice: bytes
    receipts: list[bytes] = field(default_factory=list)

    def __post_init__(self) -> None:
        if self.euros > 5000:
            raise ValueError("more than 5,000 euros need an order number")


@dataclass
class Approval:
    approved: bool
    comment: str = ""
    invoice: bytes | None = None

    def __post_init__(self) -> None:
        if not self.approved and not self.comment:
            raise ValueError("a rejection needs a comment")


@dataclass
class Salary:
    euros: int


@dataclass
class Correction:
    vendor: str


@workflow
async def submit(number: str, group: str, notes: str = "") -> list[int]:
    answer = await ask(Submission, group=group, notes=notes)
    return [len(answer.invoice), *map(len, answer.receipts)]


@workflow
async def approve(number: str, euros: int, first: str, second: str, invoice: bytes) -> list[str]:
    prefill = {"invoice": invoice}
    one = await ask_signed(Approval, group=first, notes=NOTES, prefill=prefill, distinct="approvers")
    two = await ask_signed(Approval, group=second, notes=NOTES, prefill=prefill, distinct="approvers")
    return [one.user, two.user, str(euros)]


@workflow
async def approve_on_delivery(euros: int, group: str, invoice: bytes) -> int:
    await receive("delivered", None)
    await ask_signed(Approval, group=group, prefill={"invoice": invoice})
    return euros


@workflow
async def approve_at_once(groups: list[str], invoice: bytes) -> int:
    forms = (ask_signed(Approval, group=group, prefill={"invoice": invoice}, distinct="all") for group in groups)
    return len(await asyncio.gather(*forms))


@task(retries=0)
async def check_budget() -> None:
    raise ConnectionError("The ledger does not answer")


@task
async def close_ledger() -> None:
    pass


@workflow
async def approve_after_check(group: str, invoice: bytes) -> None:
    async def check() -> None:
        await receive("check", None)
        await check_budget()

    try:
        async with asyncio.TaskGroup() as branches:
            branches.create_task(check())
            branches.create_task(ask_signed(Approval, group=group, prefill={"invoice": invoice}))
    finally:
        await close_ledger()  # a step after the failure makes the cancellation of the form final


@workflow
async def hire(group: str, is_tied: bool) -> None:
    salary = await ask_signed(Salary, group=group)
    await ask_signed(Approval, group=group, exclude=[salary] if is_tied else [])


@workflow
async def personal(user: str) -> str:
    return (await ask(Correction, user=user)).vendor


@workflow
async def correct(batch: str, group: str) -> None:
    noted = [ask(Correction, group=group, notes=f"Check **{name}**") for name in ("D-1", "D-2")]
    prefilled = [ask(Correction, group=group, prefill={"vendor": name}) for name in ("Acme", "Bolt", "Bolt")]
    await asyncio.gather(*noted, *prefilled)


ALL: list[Any] = [submit, approve, approve_on_delivery, approve_at_once, approve_after_check, hire, personal, correct]
