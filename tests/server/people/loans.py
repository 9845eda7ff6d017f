"""Workflows that ask people."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

from littlehorse.durable import Signed, ask, ask_signed, started_by, workflow


@dataclass
class SignOff:
    approved: bool
    remark: str = ""


@workflow
async def loan(holder: str, customer: str, hours: int) -> str:
    user, group = (None, holder[6:]) if holder.startswith("group:") else (holder, None)
    try:
        signed = await ask_signed(
            SignOff, user=user, group=group, shows="customer", exclude=started_by(), timeout=timedelta(hours=hours)
        )
    except TimeoutError:
        return "expired"
    return f"{'granted' if signed.answer.approved else 'rejected'} by {signed.actor or signed.user}"


@workflow(masked=["iban"])
async def confidential(user: str, customer: str, iban: str) -> str:
    await ask_signed(SignOff, user=user, shows=("customer", "iban"), notes="Call the bank")
    return iban


@workflow
async def question(user: str, customer: str) -> bool:
    answer = await ask(SignOff, user=user)
    return answer.approved


@workflow
async def pair(first: str, second: str) -> None:
    await ask_signed(SignOff, user=first, distinct="approvers")
    await ask_signed(SignOff, user=second, group="spare", distinct="approvers")


@workflow
async def checked(first: str, second: str) -> None:
    signed = await ask_signed(SignOff, user=first)
    await ask_signed(SignOff, user=second, exclude=signed.user)


@workflow
async def level(user: str, excluded: list[str]) -> Signed[SignOff]:
    return await ask_signed(SignOff, user=user, exclude=excluded)


@workflow
async def levels(users: list[str], way: str, by_result: bool, excluded: list[str]) -> str:
    """Asks two users. The second form excludes the name in the first result, or else the first assignee."""
    if way == "from child":
        signed = await level(users[0], excluded)
    else:
        signed = await ask_signed(SignOff, user=users[0], exclude=excluded)
    name = signed.user if by_result else users[0]
    if not users[1:]:
        return signed.user
    if way == "renewed":
        levels.continue_as_new(users[1:], way, by_result, [name])
    if way == "to child":
        return (await level(users[1], [name])).user
    return (await ask_signed(SignOff, user=users[1], exclude=name)).user


@workflow
async def countersigned(first: str, second: str) -> None:
    signed = await level(first, [])
    await ask_signed(SignOff, user=second, group="spare", exclude=signed)


@workflow
async def named_pair(first: str, second: str) -> None:
    await ask_signed(SignOff, user=first, distinct="approvers")
    await ask_signed(SignOff, user=second, distinct="approvers")


@workflow
async def in_turn(users: list[str], invoices: list[int]) -> None:
    for user, invoice in zip(users, invoices, strict=True):  # noqa: B007 - the form shows it
        await ask_signed(SignOff, user=user, shows="invoice")


@workflow
async def up_the_ladder(users: list[str], invoice: int) -> None:
    for level, user in enumerate(users, 10):  # noqa: B007 - the form shows it
        await ask_signed(SignOff, user=user, shows=("level", "user", "invoice"))


@workflow
async def wide(user: str, count: int) -> None:
    async def sign(invoice: int) -> None:
        await ask_signed(SignOff, user=user, shows="invoice", timeout=timedelta(days=30 + invoice))

    await asyncio.gather(*map(sign, range(count)))


@workflow
async def chased(user: str, successor: str) -> None:
    await ask_signed(SignOff, user=user, exclude=successor, reassign_after=3600, reassign_to=successor)


@workflow
async def with_audit(auditor: str) -> str:
    return await question.start(auditor, "Acme")


@workflow
async def both(first: str, second: str) -> None:
    await asyncio.gather(
        ask_signed(SignOff, group=first, distinct="approvers"), ask_signed(SignOff, group=second, distinct="approvers")
    )


@workflow
async def application(holder: str) -> str:
    return await loan(holder, "Acme", 48)


ALL = [
    loan,
    confidential,
    question,
    pair,
    checked,
    level,
    levels,
    countersigned,
    named_pair,
    in_turn,
    up_the_ladder,
    wide,
    chased,
    with_audit,
    both,
    application,
]
