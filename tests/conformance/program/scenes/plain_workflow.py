"""A workflow. Called directly, it is also the oracle of all scenes with two effects."""

import asyncio
from datetime import timedelta

from claims import SEARCHABLE, Claim
from durations import TIMER_SECONDS
from effects import close_claim, open_claim
from waits import amendment

from littlehorse.durable import workflow

Content = Claim


@workflow(searchable=SEARCHABLE, retention=timedelta(days=1))
async def main(claim: Claim) -> Claim:
    await open_claim(claim)
    await asyncio.sleep(TIMER_SECONDS)
    claim = await amendment(claim.number) or claim
    return await close_claim(claim)
