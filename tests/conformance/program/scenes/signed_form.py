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
    claim = await amendment(claim.number) or claim
    return await close_claim(claim)
