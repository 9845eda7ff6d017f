"""The life of a subscription, from its trial to its end."""

import asyncio
from datetime import timedelta
from uuid import UUID

from django.utils import timezone

from billing.tasks import CardDeclined, charge, create_invoice, notify, set_status
from littlehorse.durable import receive, workflow

TRIAL = timedelta(days=14)
PERIOD = timedelta(days=30)
GRACE = timedelta(days=3)


@workflow
async def subscription(customer_id: UUID) -> None:
    await notify(customer_id, "Welcome to your trial")
    wait = TRIAL
    while not await is_cancelled_within(wait):
        invoice_id = await create_invoice(customer_id, timezone.localdate())
        if not await collect(customer_id, invoice_id):
            await set_status(customer_id, "unpaid")
            return
        await set_status(customer_id, "paying")
        wait = PERIOD
    await set_status(customer_id, "cancelled")


async def is_cancelled_within(period: timedelta) -> bool:
    try:
        await asyncio.wait_for(receive("cancel"), period.total_seconds())
    except TimeoutError:
        return False
    return True


async def collect(customer_id: UUID, invoice_id: int) -> bool:
    """Tries the card once a day until the days of grace are over; returns whether the invoice is paid."""
    end = timezone.now() + GRACE
    while timezone.now() < end:
        try:
            await charge(invoice_id)
            return True
        except CardDeclined:
            await notify(customer_id, "Your card was declined")
            await asyncio.sleep(24 * 3600)
    return False
