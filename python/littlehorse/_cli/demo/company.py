"""A small company that ships coffee and pays its suppliers. Save a change, and `lh dev` deploys it."""

import asyncio
import random
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

from littlehorse.durable import Backoff, Schedule, ask_signed, task, workflow

POSTAGE = {"DE": 5, "FR": 8, "NL": 7}  # the bug: customers in "CH" order too
APPROVAL_FROM = 500
KEPT = timedelta(minutes=30)


@workflow(searchable=["number", "customer", "country", "total"], retention=KEPT)
async def order(number: str, customer: str, country: str, total: Decimal) -> str:
    if not await reserve_stock(number):
        await send_mail(customer, f"{number} is sold out")
        return "sold out"
    await charge_card(customer, total)
    await ship(number, postage=POSTAGE[country])
    return "shipped"


@dataclass
class Approval:
    approved: bool


@workflow(searchable=["number", "supplier", "amount"], retention=KEPT)
async def invoice(number: str, supplier: str, amount: Decimal) -> str:
    if amount >= APPROVAL_FROM:
        finance, legal = await asyncio.gather(
            ask_signed(Approval, group="finance", notes="Is the amount right?"),
            ask_signed(Approval, group="legal", notes="Does a contract cover this?"),
        )
        if not (finance.answer.approved and legal.answer.approved):
            await send_mail(supplier, f"{number} is rejected")
            return "rejected"
    await transfer(supplier, amount)
    return "paid"


@workflow(schedules=Schedule("every-minute", "* * * * *"), retention=KEPT)
async def stock_report() -> None:
    bags = await count_stock()
    await send_mail("purchasing", f"{bags} bags are left")


@task(retries=3)
async def reserve_stock(number: str) -> bool:
    await asyncio.sleep(random.uniform(0.02, 0.1))
    return not number.endswith("7")


@task(retries=100, backoff=Backoff(initial=2, maximum=20))
async def charge_card(customer: str, amount: Decimal) -> str:
    await call_bank()
    return f"{amount} euros from {customer}"


@task(retries=100, backoff=Backoff(initial=2, maximum=20))
async def transfer(supplier: str, amount: Decimal) -> str:
    await call_bank()
    return f"{amount} euros to {supplier}"


@task(retries=3)
async def ship(number: str, postage: int) -> str:
    await asyncio.sleep(random.uniform(0.1, 0.4))
    return f"parcel for {number}, with {postage} euros of postage"


@task(retries=3)
async def count_stock() -> int:
    return random.randint(200, 400)


@task(retries=3)
async def send_mail(recipient: str, text: str) -> None:
    await asyncio.sleep(random.uniform(0.02, 0.1))


async def call_bank() -> None:
    """Stands for a request to the bank. The demo creates the file from time to time."""
    await asyncio.sleep(random.uniform(0.2, 0.8))
    if Path(__file__).with_name("bank-is-down").exists():
        raise ConnectionError("the bank does not answer")
