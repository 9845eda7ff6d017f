"""The orders team's service. It calls payments and shipping, and neither deploys nor serves them."""

from payments import Declined, charge

from littlehorse.durable import application, external_workflow, workflow

application("orders")


@external_workflow
async def ship(order: str, country: str) -> str:
    """The shipping team's workflow."""
    raise NotImplementedError


@workflow
async def checkout(order: str, cents: int, country: str) -> str:
    """Charges an order, and ships it."""
    try:
        receipt = await charge(order, cents)
    except Declined as error:
        return f"declined: {error}"
    tracking = await ship(order, country)
    return f"{receipt.number}, {tracking}"
