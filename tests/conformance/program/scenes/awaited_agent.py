"""A workflow that awaits an agent, which needs an approval."""

import asyncio
from datetime import timedelta

from claims import SEARCHABLE, Claim
from durations import TIMER_SECONDS
from effects import close_claim, open_claim
from waits import amendment

from littlehorse.agents import DurableLoop, Loop
from littlehorse.durable import workflow

Content = Claim


async def review(loop: Loop, prompt: str) -> Claim:
    decision = await loop.approve("accept", {"number": loop.deps.number})
    if not decision.approved:
        raise ValueError("the approval has arrived as a refusal")
    return loop.deps


reviewer = DurableLoop(review, approvers="reviewers", deps_type=Claim)


@workflow(searchable=SEARCHABLE, retention=timedelta(days=1))
async def main(claim: Claim) -> Claim:
    await open_claim(claim)
    await asyncio.sleep(TIMER_SECONDS)
    claim = await reviewer("Review this claim", deps=claim)
    claim = await amendment(claim.number) or claim
    return await close_claim(claim)
