"""Answers requests until the signal arrives."""

from claims import Claim
from signals import proceed

from littlehorse.durable import on_request


async def amendment(number: str) -> Claim | None:
    amendments: list[Claim] = []

    @on_request("amend")
    def amend(claim: Claim) -> str:
        amendments.append(claim)
        return number

    await proceed()
    (only,) = amendments
    return only
