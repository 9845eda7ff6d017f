"""The application whose definitions and signed forms a release has saved. Never edit it."""

from dataclasses import dataclass

from littlehorse.durable import application, ask_signed, task, workflow

application("treasury")


@dataclass
class SignOff:
    approved: bool


@task
async def transfer(approvers: list[str]) -> str:
    return " and ".join(approvers)


@workflow
async def payout(requester: str) -> str:
    first = await ask_signed(SignOff, group="finance", exclude=requester, distinct="approvers")
    second = await ask_signed(SignOff, group="legal", exclude=requester, distinct="approvers")
    return await transfer([first.user, second.user])
