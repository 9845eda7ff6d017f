"""Takes a meal from its payment to the door. The variable `stage` tells clients how far it is."""

import asyncio
from dataclasses import dataclass
from enum import StrEnum
from uuid import uuid4

from littlehorse.durable import receive, task, workflow
from tests.durable.samples.effects import EFFECTS


class Stage(StrEnum):
    NEW = "new"
    UNPAID = "unpaid"
    PLANNED = "planned"
    COOKING = "cooking"
    NEEDS_COURIER = "needs courier"
    AWAITS_COURIER = "awaits courier"
    ON_THE_WAY = "on the way"
    ARRIVED = "arrived"


@dataclass
class Meal:
    kitchen: str
    dishes: dict[str, int]
    cents: int
    delay_ms: int


@task
async def collect(key: str, cents: int) -> bool:
    return cents < 10_000


@task
async def cook(kitchen: str, dishes: dict[str, int]) -> None:
    EFFECTS.append(f"{kitchen} cooks {sum(dishes.values())}")


@task
async def call_courier(tour: str, meal: Meal) -> None:
    EFFECTS.append(f"courier to {meal.kitchen}")


@workflow(searchable="stage")
async def deliver_meal(meal: Meal) -> None:
    stage = Stage.NEW
    if not await collect(str(uuid4()), meal.cents):
        stage = Stage.UNPAID
        return
    stage = Stage.PLANNED
    await asyncio.sleep(meal.delay_ms / 1000)
    await cook(meal.kitchen, meal.dishes)
    stage = Stage.COOKING
    await receive("cooked")
    stage = Stage.NEEDS_COURIER
    await call_courier(str(uuid4()), meal)
    await receive("courier-found")
    stage = Stage.AWAITS_COURIER
    await receive("picked-up")
    stage = Stage.ON_THE_WAY
    await receive("handed-over")
    stage = Stage.ARRIVED  # noqa: F841 - clients read it
