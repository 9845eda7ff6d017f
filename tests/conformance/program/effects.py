"""The two effects of a scene, as Python tasks."""

import ledger
from claims import Claim
from durations import TASK_SECONDS

from littlehorse.durable import task


@task(timeout=TASK_SECONDS)
def open_claim(claim: Claim) -> None:
    ledger.book("opened", vars(claim))


@task(timeout=TASK_SECONDS)
def close_claim(claim: Claim) -> Claim:
    ledger.book("closed", vars(claim))
    return claim
