"""The quickstart's process: an order is reserved, paid (retried while the bank is down), then shipped or refunded."""

from littlehorse.durable import CONTEXT, Backoff, task, workflow
from littlehorse.worker import WorkerContext

# The bank works again at the third attempt.
BANK_DOWN_ATTEMPTS = 2
# Stock of each item when the shop opens. The tea has been sold by phone since, so its shipment is incomplete.
STOCK = {"coffee": 10, "tea": 0}


@task
async def reserve_stock(item: str, quantity: int) -> bool:
    """Reserves items; returns whether there were enough."""
    return STOCK[item] >= quantity


@task(retries=5, backoff=Backoff(initial=0.2))
async def charge_card(order_id: str, amount: float, context: WorkerContext = CONTEXT) -> str:
    """Charges the card; fails while the bank is down."""
    if context.attempt_number < BANK_DOWN_ATTEMPTS:
        raise ConnectionError("the bank does not answer")
    return f"receipt-{order_id}"


@task
async def ship(order_id: str, item: str) -> str:
    """Hands the parcel to the carrier; returns the tracking number."""
    return f"parcel-{order_id}-{item}"


@task
async def refund(receipt: str) -> str:
    """Pays the money back."""
    return f"refund-of-{receipt}"


@workflow(searchable=["order_id", "item"])
async def order(order_id: str, item: str, amount: float, quantity: int = 1) -> str:
    """Returns the tracking number, or the refund."""
    is_complete = await reserve_stock(item, quantity)
    receipt = await charge_card(order_id, amount)
    if is_complete:
        return await ship(order_id, item)
    return await refund(receipt)
