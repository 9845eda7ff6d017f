"""The Python side of `Partner.java` and `published_partner.py`."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from littlehorse.durable import external_task, task, workflow
from littlehorse.lh_struct import lh_struct_def


@lh_struct_def(name="parcel")
class Parcel:
    net_grams: int


@dataclass
class Transfer:
    coins: Decimal


class Rating(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel)
    risk_score: int = 0
    remark: str | None


@external_task
async def rate(items: list[str], stock: dict[str, int]) -> Rating: ...


@external_task
async def pack(parcel: Parcel) -> Parcel: ...


@task
async def doubled(items: list[str]) -> list[str]:
    return items * 2


@workflow
async def ship(items: list[str], stock: dict[str, int], transfer: Transfer, parcel: Parcel) -> list[str]:
    rating = await rate(await doubled(items), stock)
    packed = await pack(Parcel(net_grams=parcel.net_grams + 1))
    return [f"{rating.risk_score} {rating.remark}", str(transfer.coins), str(packed.net_grams)]


@workflow
async def repack(parcel: Parcel) -> Parcel:
    return Parcel(net_grams=parcel.net_grams * 2)


@workflow
async def copied(items: list[str]) -> list[str]:
    return await doubled(items)


@workflow
async def due() -> datetime:
    return datetime(2030, 1, 1, tzinfo=UTC) + timedelta(days=1)


@workflow
async def forwarded(parcels: dict[str, list[Parcel]]) -> dict[str, list[Parcel]]:
    return parcels


@workflow
async def packed_twice(parcel: Parcel) -> dict[str, list[Parcel]]:
    return {"a": [Parcel(net_grams=each) for each in (parcel.net_grams, 6)]}


@task
async def stamps() -> dict[int, list[datetime]]:
    return {1: [datetime(2030, 1, 1, tzinfo=UTC)]}


@task
async def scans() -> list[bytes]:
    return [b"hi"]


@workflow
async def stamped() -> dict[int, list[datetime]]:
    return await stamps()


@workflow
async def scanned() -> list[bytes]:
    return await scans()


WORKFLOWS = [ship, repack, copied, due, forwarded, packed_twice, stamped, scanned]
