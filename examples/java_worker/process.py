"""A return whose refund is made by a worker in Java, `Payments.java`."""

from decimal import Decimal

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from littlehorse.durable import external_task, workflow
from littlehorse.exceptions import LHTaskException


class Refund(BaseModel):
    """Java knows its fields as `orderId`, `amount` and `dryRun`."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, serialize_by_alias=True)
    order_id: str
    amount: Decimal
    dry_run: bool


@external_task(retries=3)
async def pay_back(refund: Refund) -> str:
    """Returns a receipt. Only the signature is here."""
    raise NotImplementedError


@workflow
async def return_order(order_id: str, amount: Decimal, dry_run: bool = False) -> str:
    """Refunds an order, unless the payment service finds the amount too high."""
    try:
        return await pay_back(Refund(order_id=order_id, amount=amount, dry_run=dry_run))
    except LHTaskException as refusal:
        return f"{refusal.exception_name}: at most {refusal.content}"
