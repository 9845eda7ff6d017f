"""Defines the workflows of the jobs."""

from dataclasses import dataclass
from pathlib import Path

from littlehorse.durable import ask_signed, receive, task, workflow


@dataclass
class Approval:
    """The answer to a form."""

    approved: bool


@task
async def book(number: int) -> int:
    """Does nothing, so that the time is that of the interface."""
    return number


@workflow(searchable=["number"])
async def quick(number: int) -> int:
    """Ends after one task."""
    return await book(number)


@workflow
async def waiting(number: int) -> int:
    """Waits for an event."""
    return number + await receive("paid", int)


@workflow
async def approval(number: int) -> int:
    """Books what Ada has signed."""
    await ask_signed(Approval, user="ada", shows="number")
    return await book(number)


@task(retries=0)
def read_fix(path: str) -> None:
    """Fails until a file exists."""
    Path(path).read_bytes()


@workflow
async def broken(path: str) -> None:
    """Needs a rescue."""
    await read_fix(path)


@workflow
async def long(steps: int) -> None:
    """Has a history of this many tasks."""
    for number in range(steps):
        await book(number)
