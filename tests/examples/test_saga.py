"""The example of compensation runs to its end."""

import asyncio

from examples.saga.process import trip
from littlehorse._runs.story.model import Task
from littlehorse.client import Client, Run
from tests.examples.conftest import details_of, ids_when_ended, tasks_of, working


async def play() -> list[str]:
    """Books three trips; returns the ids of their runs."""
    async with working(trip) as client:
        return await ids_when_ended(
            *[await client.start(trip, city, key=city) for city in ("Rome", "Venice", "Nowhere")]
        )


def cancelled(run: Run) -> list[str]:
    """Returns the bookings that a run has cancelled, in order."""
    return [task.inputs[0].value.str for task in details_of(run, Task) if task.name == "cancel"]


def test_bookings_are_undone_last_first(client: Client) -> None:
    """The bookings that were tried are cancelled, in reverse order; the trip ends with the exception."""
    fine, no_car, no_hotel = map(client.run_by_id, asyncio.run(play()))
    assert [run.status() for run in (fine, no_car, no_hotel)] == ["COMPLETED", "EXCEPTION", "EXCEPTION"]
    booking = ["book-flight", "book-hotel", "book-car"]
    assert tasks_of(fine) == booking
    assert tasks_of(no_car) == [*booking, "cancel", "cancel", "cancel"]
    assert tasks_of(no_hotel) == [*booking[:2], "cancel", "cancel"]
    assert cancelled(no_car) == ["car-in-Venice", "hotel-in-Venice", "flight-to-Venice"]
    assert cancelled(no_hotel) == ["hotel-in-Nowhere", "flight-to-Nowhere"]
    assert fine.result() == ["flight-to-Rome", "hotel-in-Rome", "car-in-Rome"]
