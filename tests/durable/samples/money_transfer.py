"""Moves money between two accounts, and returns it to the sender if it cannot arrive."""

from dataclasses import dataclass
from decimal import Decimal

from littlehorse.durable import task, workflow
from tests.durable.samples.effects import EFFECTS


@dataclass
class Transfer:
    sender: str
    recipient: str
    amount: Decimal


class AccountClosed(Exception): ...


@task(timeout=5)
async def post(account: str, amount: Decimal) -> str:
    if account == "closed":
        raise AccountClosed(f"{account} takes no {amount}")
    EFFECTS.append(f"{account} {amount:+}")
    return f"entry-{len(EFFECTS)}"


@workflow
async def move_money(transfer: Transfer) -> str:
    debit = await post(transfer.sender, -transfer.amount)
    try:
        credit = await post(transfer.recipient, transfer.amount)
    except Exception:
        await post(transfer.sender, transfer.amount)
        raise
    return f"booked as {debit} and {credit}"
