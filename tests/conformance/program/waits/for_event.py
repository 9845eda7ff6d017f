"""Waits for an event to the run."""

from claims import Claim

from littlehorse.durable import receive


async def amendment(number: str) -> Claim | None:
    return await receive("amended", Claim)
