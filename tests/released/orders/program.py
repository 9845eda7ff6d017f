"""The program whose weights, searchable values, aliases and child keys a release has saved. Never edit it."""

from decimal import Decimal

from littlehorse.durable import Limit, receive, task, workflow


class Verdict:
    def __init__(self, label: str) -> None:
        self.label = label


FRAUD = Verdict("fraud")
SCREENED: list[str] = []
SUMMARISED: list[int] = []


@task
async def screen(customer: str) -> Verdict:
    SCREENED.append(customer)
    return FRAUD


@workflow
async def review() -> str:
    screened = SCREENED
    verdict = await screen("before")
    await receive("go", bool)
    identities = f"{verdict is FRAUD} {screened is SCREENED}"
    await screen("after")
    return f"{identities} {screened}"


@workflow
async def ship(parcel: str) -> str:
    return parcel


@workflow
async def ship_once() -> list[str]:
    first = await ship.with_options(key="parcel")("first")
    await receive("go", bool)
    return [first, await ship.with_options(key="parcel")("second")]


@workflow(searchable=["customer", "total"])
async def order(customer: str, total: Decimal) -> None:
    await receive("go", bool)


@task(limits=Limit("tokens", starts="100/1d", weight="tokens"))
async def summarise(tokens: int) -> None:
    SUMMARISED.append(tokens)


@workflow
async def report() -> None: ...


WORKFLOWS = (review, ship_once, order, report)
