"""Holds a flight and a car, takes the payment and confirms both; after a failure, undoes each step in reverse."""

from collections.abc import Awaitable, Callable
from uuid import uuid4

from pydantic import BaseModel

from littlehorse.durable import task, workflow
from tests.durable.samples.effects import EFFECTS


class Trip(BaseModel):
    route: str
    car: str
    card: str


class Unavailable(Exception): ...


@task
async def hold(offer: str) -> str:
    if offer == "none":
        raise Unavailable("nothing is left")
    EFFECTS.append(f"hold {offer}")
    return offer.upper()


@task
async def settle(reservation: str, is_wanted: bool) -> None:
    EFFECTS.append(f"{'confirm' if is_wanted else 'release'} {reservation}")


@task
async def pay(card: str, key: str) -> None:
    EFFECTS.append(f"pay {key}")
    if card == "expired":
        raise Unavailable("the card has expired")


@task
async def repay(key: str) -> None:
    EFFECTS.append(f"repay {key}")


@workflow
async def book_trip(trip: Trip) -> None:
    undo: list[Callable[[], Awaitable[None]]] = []
    try:
        seat = await hold(trip.route)
        undo.append(lambda: settle(seat, is_wanted=False))
        car = await hold(trip.car)
        undo.append(lambda: settle(car, is_wanted=False))
        key = str(uuid4())
        undo.append(lambda: repay(key))
        await pay(trip.card, key)
        for reservation in (seat, car):
            await settle(reservation, is_wanted=True)
    except Unavailable:
        while undo:
            await undo.pop()()
        raise
