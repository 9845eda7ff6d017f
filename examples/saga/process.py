"""A trip is a flight, a hotel and a car. If one is sold out, the earlier bookings are cancelled, the last one first."""

from littlehorse.durable import task, workflow
from littlehorse.exceptions import LHTaskException


class SoldOut(LHTaskException):
    """A business exception: the server does not retry the task that raises it."""

    def __init__(self, message: str) -> None:
        super().__init__("sold-out", message)


@task
async def book_flight(city: str) -> str:
    """Books the flight; returns the booking."""
    return f"flight-to-{city}"


@task
async def book_hotel(city: str) -> str:
    """Books the hotel."""
    if city == "Nowhere":
        raise SoldOut(f"no bed in {city}")
    return f"hotel-in-{city}"


@task
async def book_car(city: str) -> str:
    """Books the car."""
    if city == "Venice":
        raise SoldOut(f"no roads in {city}")
    return f"car-in-{city}"


@task(retries=5)
async def cancel(booking: str) -> str:
    """Compensates a booking; idempotent."""
    return f"cancelled {booking}"


@workflow(searchable=["city"])
async def trip(city: str) -> list[str]:
    """Returns the bookings."""
    bookings: list[str] = []
    try:
        bookings.append(await book_flight(city))
        bookings.append(await book_hotel(city))
        bookings.append(await book_car(city))
    except SoldOut:
        for booking in reversed(bookings):
            await cancel(booking)
        raise
    return bookings
