"""The shipping team's service. It publishes no package, so other teams declare its workflow."""

from littlehorse.durable import application, task, workflow

application("shipping")


@task(retries=3)
async def print_label(order: str, carrier: str) -> str:
    """Returns the tracking number."""
    return f"{carrier}-{order}"


@workflow
async def ship(order: str, country: str) -> str:
    """Chooses a carrier, and returns the tracking number."""
    carrier = "post" if country.upper() in ("DE", "FR") else "air"
    return await print_label(order, carrier)
