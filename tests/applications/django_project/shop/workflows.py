"""The workflows of the shop."""

import asyncio

from littlehorse.durable import receive, workflow
from shop.tasks.orders import record, record_in_loop


@workflow
async def sign_up(note: str) -> None:
    await record(note)


@workflow
async def collect(count: int) -> list[str]:
    notes = [await receive("noted", str) for _ in range(count)]
    await asyncio.gather(*map(record, notes), *map(record_in_loop, notes))
    return notes


@workflow
async def hand_over(note: str) -> str:
    return note.strip()


def prefix() -> str:
    return "real "


@workflow
async def label(note: str) -> str:
    return prefix() + note
