"""Workflows with signed forms."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

from littlehorse.durable import Signed, ask, ask_signed, emit, receive, started_by, task, workflow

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
async def own_board() -> list[Signed[Vote]]:
    votes = (ask_signed(Vote, group=group, exclude=started_by(), distinct="board") for group in GROUPS)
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


@workflow
async def consent(earlier: list[Signed[Consent]]) -> Signed[Consent]:
    return await ask_signed(Consent, group="a", exclude=[started_by(), *earlier])


@workflow
async def consents() -> list[str]:
    first = await consent([])
    second = await consent([first])
    third = await ask_signed(Consent, group="b", exclude=second)
    return [first.user, second.user, third.user]


@workflow
async def starter_name(generations: int = 1) -> str:
    if generations > 1:
        await starter_name.continue_as_new(generations - 1)
    return started_by()


@workflow
async def starter_names() -> list[str]:
    return [started_by(), await starter_name(2), await starter_name.start()]


@task(retries=0)
async def pay(euros: int, account: str) -> str:
    if account == "closed":
        raise ConnectionError("The bank does not answer")
    return f"{euros} to {account}"


@task
async def check(euros: int) -> bool:
    return euros > 0


@workflow(masked=["pin"])
async def payout(euros: int, account: str, pin: str = "1234", cost_centre: str = "sales") -> str:
    await check(euros)
    await asyncio.gather(
        ask_signed(Consent, group="a", distinct="pair", notes=f"Pay {euros}"),
        ask_signed(Consent, group="b", distinct="pair", notes=f"Pay {euros}"),
    )
    return await pay(euros, account)


@workflow
async def payment(euros: int) -> str:
    await receive("go", None)
    return await pay(euros, "shop")


@workflow
async def delegated(euros: int) -> str:
    """One child has the form, and another one pays."""
    await check(euros)
    await consent([])
    return await payment.with_options(key="payment")(euros)


@workflow
async def handed_on(euros: int, is_signed: bool = False) -> str:
    """The next generation, and then an independent run, gets the signed amount."""
    if not is_signed:
        await ask_signed(Consent, group="a")
        await handed_on.continue_as_new(euros, True)
    await emit("renewed")
    await receive("go", None)
    return await payment.start(euros)


@workflow
async def drifting(euros: int) -> None:
    form = asyncio.create_task(ask_signed(Consent, group="a"))
    euros = await receive("amount", int)
    await emit("taken", euros)
    await form


@workflow
async def prompt(euros: int) -> None:
    notes = f"Pay {euros}"
    async with asyncio.timeout(DAY.total_seconds()):
        await ask_signed(Consent, group="a", notes=notes)


@workflow
async def side_by_side(euros: int) -> None:
    await asyncio.gather(check(euros), ask_signed(Consent, group="a", notes=f"Pay {euros}"))


@workflow
async def late_consent(euros: int) -> None:
    """Only the first form, which is in a child, excludes the starter."""
    await receive("go", None)
    await consent([])
    await ask_signed(Consent, group="b")


@task
async def add_vat(euros: int) -> int:
    return euros * 120 // 100


@workflow
async def with_vat(euros: int) -> str:
    gross = await add_vat(euros)
    await ask_signed(Consent, group="a", exclude=started_by(), notes=f"Pay {euros} plus VAT")
    return await pay(gross, "shop")


@workflow
async def lapsing() -> None:
    async with asyncio.timeout(0.1):
        await ask_signed(Consent, group="nobody")


@workflow
async def after_lapse(euros: int) -> str:
    await lapsing()
    return await pay(euros, "shop")
