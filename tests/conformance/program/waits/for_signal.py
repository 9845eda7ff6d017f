"""Waits for the signal, and gets no other claim."""

from claims import Claim
from signals import proceed


async def amendment(number: str) -> Claim | None:
    await proceed()
    return None
