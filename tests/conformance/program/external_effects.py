"""The two effects of a scene, as tasks in another language. `other_language.py` executes them."""

from claims import Claim
from durations import TASK_SECONDS

from littlehorse.durable import external_task


@external_task(timeout=TASK_SECONDS)
async def open_claim(claim: Claim) -> Claim:
    raise NotImplementedError


@external_task(timeout=TASK_SECONDS)
async def close_claim(claim: Claim) -> Claim:
    raise NotImplementedError
