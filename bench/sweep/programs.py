"""Defines the workflows of the sweep. Each converts its results, so that a worker executes its code."""

import asyncio
import os
from decimal import Decimal

from pydantic import BaseModel

from bench.peers.programs.own_workflows import ingest
from littlehorse.durable import ask, receive, task, workflow

__all__ = ["ingest"]

PIECE_BYTES = 2_000


class Approval(BaseModel):
    """The answer to a form."""

    is_approved: bool


@task(retries=3)
async def write_piece(number: int) -> str:
    """Returns a new text, which no compression makes much shorter."""
    return os.urandom(PIECE_BYTES // 2).hex()


@task(retries=3)
async def name_number(number: int) -> str:
    """Returns a short text."""
    return hex(number)


@workflow
async def count_up(steps: int) -> int:
    """Takes steps whose state does not grow."""
    number = 0
    while number < steps:
        number = int(await name_number(number), 16) + 1
    return number


@workflow
async def grow_list(steps: int) -> int:
    """Collects its results in a list."""
    pieces = []
    for number in range(steps):
        pieces.append((await write_piece(number)).upper())
    return len(pieces)


@workflow
async def grow_dict(steps: int) -> int:
    """Collects its results in a dict."""
    pieces = {}
    for number in range(steps):
        pieces[f"piece {number}"] = (await write_piece(number)).upper()
    return len(pieces)


@workflow
async def grow_text(steps: int) -> int:
    """Collects its results in a text."""
    report = ""
    for number in range(steps):
        report += (await write_piece(number)).upper()
    return len(report) // PIECE_BYTES


@workflow
async def spread(width: int) -> int:
    """Executes all its tasks at once."""
    return len(set(await asyncio.gather(*map(name_number, range(width)))))


@workflow
async def name_in_child(number: int) -> str:
    """Executes one task."""
    return await name_number(number)


@workflow
async def spread_children(width: int) -> int:
    """Starts all its child runs at once."""
    return len(set(await asyncio.gather(*map(name_in_child, range(width)))))


@workflow(searchable=["customer", "amount"])
async def record_sale(customer: str, amount: Decimal) -> None:
    """Ends at once, so that many runs are stored quickly."""


@workflow
async def await_payment() -> int:
    """Stays open until it gets an event."""
    return await receive("sweep-paid", int)


@workflow
async def read_backlog(events: int) -> int:
    """Lets events wait, and then reads them all."""
    await receive("sweep-begin", int)
    total = 0
    for _ in range(events):
        total += (await receive("sweep-item", int)).bit_count()
    return total


@workflow
async def await_approval(group: str) -> bool:
    """Stays open until its form is answered."""
    return (await ask(Approval, group=group)).is_approved
