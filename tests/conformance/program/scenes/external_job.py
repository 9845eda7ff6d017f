"""A job in another language."""

from claims import Claim
from durations import TASK_SECONDS, TIMER_SECONDS

from littlehorse.durable import Backoff, external_task


@external_task(name="close-claim", retries=1, backoff=Backoff(TIMER_SECONDS, 1), timeout=TASK_SECONDS)
async def main(claim: Claim) -> Claim:
    raise NotImplementedError
