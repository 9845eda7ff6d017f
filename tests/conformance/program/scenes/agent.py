"""An agent with two tools, of which the second needs an approval. Its model asks once to be called later."""

from functools import partial

import ledger
from claims import Claim
from durations import TASK_SECONDS, TIMER_SECONDS

from littlehorse.agents import DurableLoop, Loop, StepOptions
from littlehorse.durable import RetryAfter


def ask_model(claim: Claim) -> str:
    if ledger.is_first_try(claim.number):
        raise RetryAfter(TIMER_SECONDS)
    return "close it"


def reverse(claim: Claim) -> None:
    claim.amount = -claim.amount


async def settle(loop: Loop, prompt: str) -> Claim:
    claim = loop.deps
    arguments = {"number": claim.number}
    await loop.tool("open", arguments, partial(ledger.book, "opened", vars(claim)))
    await loop.tool("reverse", arguments, partial(reverse, claim))
    await loop.model(prompt, partial(ask_model, claim))
    decision = await loop.approve("close", arguments)
    if not decision.approved:
        raise ValueError("the approval has arrived as a refusal")
    reverse(claim)  # a replay must have restored the first reversal
    await loop.tool("close", arguments, partial(ledger.book, "closed", vars(claim)))
    return claim


TOOLS = StepOptions(timeout_seconds=TASK_SECONDS)
main = DurableLoop(settle, name="main", approvers="office", deps_type=Claim, tool=TOOLS)
