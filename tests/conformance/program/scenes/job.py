"""A job. Its queue is its wait, and the delay of its retry is its timer."""

from datetime import timedelta

import ledger
from claims import Claim
from durations import TASK_SECONDS, TIMER_SECONDS

from littlehorse.durable import RetryAfter, task


@task(name="close-claim", retries=1, timeout=TASK_SECONDS, retention=timedelta(days=1))
def main(claim: Claim) -> Claim:
    if ledger.is_first_try(claim.number):
        raise RetryAfter(TIMER_SECONDS)
    if (ledger.folder() / ledger.FAILING).exists():
        raise ConnectionError("the reply was lost")
    ledger.book("closed", vars(claim))
    return claim
