"""Waits for a person."""

from claims import Claim

from littlehorse.durable import ask


async def amendment(number: str) -> Claim | None:
    return await ask(Claim, group="office", notes=number)
