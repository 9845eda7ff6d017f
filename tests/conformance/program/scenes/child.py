"""A workflow whose child does all the work, and is not kept for long."""

import asyncio
from datetime import timedelta

from claims import SEARCHABLE, Claim
from durations import TIMER_SECONDS
from effects import close_claim, open_claim
from waits import amendment

from littlehorse.durable import workflow

Content = Claim


@workflow(retention=timedelta(minutes=30))
async def handle(claim: Claim) -> Claim:
    await open_claim(claim)
    await asyncio.sleep(TIMER_SECONDS)
    claim = await amendment(claim.number) or claim
    return await close_claim(claim)


@workflow(searchable=SEARCHABLE, retention=timedelta(days=1))
async def main(claim: Claim) -> Claim:
    claim = await handle(claim)  # the variable is searchable
    return claim  # noqa: RET504
