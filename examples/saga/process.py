"""A trip is a flight, a hotel and a car. Unless all three are booked, each is cancelled again, the last one first."""

from littlehorse.durable import shielded, task, workflow
from littlehorse.exceptions import LHTaskException


class SoldOut(LHTaskException):
    """A business exception: the server does not retry the task that raises it."""

    def __init__(self, message: str) -> None:
        super().__init__("sold-out", message)


@task
async def book_flight(city: str, booking: str) -> None:
    """Books the flight under a name by which `cancel` can find it."""


@task
async def book_hotel(city: str, booking: str) -> None:
    """Books the hotel."""
    if city == "Nowhere":
        raise SoldOut(f"no bed in {city}")


@task
async def book_car(city: str, booking: str) -> None:
    """Books the car."""
    if city == "Venice":
        raise SoldOut(f"no roads in {city}")


@task(retries=100)
async def cancel(booking: str) -> str:
    """Cancels a booking. It does nothing if the booking was never made, or has been cancelled already."""
    return f"cancelled {booking}"


@workflow(searchable=["city"])
async def trip(city: str) -> list[str]:
    """Returns the bookings. Each is noted before its task, which may book and then time out or be cancelled."""
    bookings: list[str] = []
    try:
        bookings.append(f"flight-to-{city}")
        await book_flight(city, bookings[-1])
        bookings.append(f"hotel-in-{city}")
        await book_hotel(city, bookings[-1])
        bookings.append(f"car-in-{city}")
        await book_car(city, bookings[-1])
    except BaseException:  # a cancellation is no Exception
        with shielded():
            for booking in reversed(bookings):
                await cancel(booking)
        raise
    return bookings
