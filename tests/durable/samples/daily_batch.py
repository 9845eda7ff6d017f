"""Processes the records of each day of a period, in one child run per day."""

from datetime import date, timedelta

from littlehorse.durable import task, workflow
from tests.durable.samples.effects import EFFECTS


@task(timeout=timedelta(minutes=5))
async def find_records(day: date, query: str) -> list[str]:
    return [f"{query}/{day}/{number}" for number in range(day.day % 3)]


@task
async def import_record(address: str) -> None:
    EFFECTS.append(address)


@workflow
async def import_day(day: date, query: str) -> None:
    for address in await find_records(day, query):
        await import_record(address)


@workflow
async def import_period(first: date, end: date, query: str) -> None:
    day = first
    while day < end:
        await import_day(day, query)
        day += timedelta(days=1)
