"""Workflows with signed forms."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

from littlehorse.durable import Signed, ask, ask_signed, emit, task, workflow

DAY = timedelta(days=1)
GROUPS = ("a", "b", "c")


@dataclass
class Vote:
    amount: int

    def __post_init__(self) -> None:
        if self.amount < 0:
            raise ValueError("negative")


@dataclass
class Consent:
    given: bool


@task
async def archive(signed: Signed[Consent]) -> Signed[Consent]:
    return signed


@workflow
async def board(requester: str) -> list[Signed[Vote]]:
    votes = (ask_signed(Vote, group=group, exclude=requester, distinct="board") for group in GROUPS)
    return list(await asyncio.gather(*votes))


@workflow
async def chain() -> list[Signed[Consent]]:
    first = await ask_signed(Consent, group="a")
    second = await ask_signed(Consent, group="b", exclude=first)
    return [await archive(first), second]


@workflow
async def deputized(user: str, group: str | None, deputy: str) -> str:
    signed = await ask_signed(Consent, user=user, group=group, exclude="rita", reassign_after=DAY, reassign_to=deputy)
    return signed.user


@workflow
async def escalated() -> str:
    try:
        async with asyncio.timeout(DAY.total_seconds()):
            signed = await ask_signed(
                Consent, user="ann", distinct="x", remind=lambda: emit("due"), remind_after=DAY / 2
            )
    except TimeoutError:
        signed = await ask_signed(Consent, group="a", distinct="x")
    return signed.user


@workflow
async def reminded() -> None:
    delays: list[float | timedelta] = [60, DAY / 2]
    await ask(
        Consent, user="ann", reassign_after=DAY, reassign_to="bob", remind=lambda: emit("due"), remind_after=delays
    )


@workflow(masked=["signed", "requester"])
async def secret(requester: str) -> None:
    signed = await ask_signed(Consent, group="a", exclude=requester)
    await archive(signed)
