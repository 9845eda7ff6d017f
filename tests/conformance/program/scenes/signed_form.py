"""A workflow that is kept for a day, and whose sign-off is a child that is not."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

from claims import SEARCHABLE, Claim
from durations import TIMER_SECONDS
from effects import close_claim, open_claim
from waits import amendment

from littlehorse.durable import ask_signed, workflow

Content = Claim


@dataclass
class SignOff:
    approved: bool


@workflow(searchable=SEARCHABLE, retention=timedelta(minutes=30))
async def sign_off(claim: Claim) -> bool:
    signed = await ask_signed(SignOff, group="finance")
    return signed.answer.approved


@workflow(searchable=SEARCHABLE, retention=timedelta(days=1))
async def main(claim: Claim) -> Claim:
    await open_claim(claim)
    await asyncio.sleep(TIMER_SECONDS)
    if not await sign_off(claim):
        raise ValueError("the approval has arrived as a refusal")
    amended = await amendment(claim.number)
    closed = await close_claim(amended or claim)
    claim = amended or claim  # only now, because no call may follow an event's change of a signed value (06/E-8112)
    return closed
