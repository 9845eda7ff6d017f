"""The payments team's service. Other teams import this module to call its tasks."""

from dataclasses import dataclass

from littlehorse.durable import Limit, Schedule, application, task

application("payments")

BANK = Limit("bank", running=5)


class Declined(Exception):
    """The bank has refused a charge."""


@dataclass
class Receipt:
    """Proof of a payment."""

    number: str
    cents: int


@task(retries=3, no_retry=Declined, limits=BANK)
async def charge(order: str, cents: int) -> Receipt:
    """Charges the customer. The bank recognises a repeated order."""
    if cents > 100_000:
        raise Declined("the amount is too high")
    return Receipt(f"receipt-{order}", cents)


@task(limits=BANK, schedules=Schedule("settlement", "0 2 * * *"))
async def settle() -> None:
    """Settles the day's payments. It shares the bank's five connections with `charge`."""
    print("settled")
