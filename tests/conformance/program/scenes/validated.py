"""A workflow that passes a model with a validator through a call with options. A further validation shows."""

import asyncio
from datetime import timedelta
from typing import Annotated, Self

from claims import SEARCHABLE, Claim
from durations import TASK_SECONDS, TIMER_SECONDS
from effects import close_claim, open_claim
from pydantic import AfterValidator, BaseModel, model_validator
from waits import amendment

from littlehorse.durable import task, workflow

Content = Claim


class Stamp(BaseModel):
    """Counts its validations."""

    count: int = 0

    @model_validator(mode="after")
    def count_validation(self) -> Self:
        self.count += 1
        return self


def stamped_again(stamp: Stamp) -> Stamp:
    return stamp.model_copy(update={"count": stamp.count + 1})


@task(timeout=TASK_SECONDS)
async def forward(stamp: Annotated[Stamp, AfterValidator(stamped_again)]) -> Stamp:
    return stamp


@workflow(searchable=SEARCHABLE, retention=timedelta(days=1))
async def main(claim: Annotated[Claim, AfterValidator(lambda claim: claim)]) -> Claim:
    await open_claim(claim)
    stamp = await forward.with_options(retries=5, no_retry=KeyError, heartbeat_timeout=30)(Stamp())
    await asyncio.sleep(TIMER_SECONDS)
    claim = await amendment(claim.number) or claim
    claim.fee += stamp.count - 1
    return await close_claim(claim)
