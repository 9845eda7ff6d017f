"""Tasks that change rows of SQLAlchemy in the database at a URL."""

from typing import Any

from pydantic import SecretStr
from sqlalchemy import JSON, ForeignKey
from sqlalchemy.ext.mutable import MutableDict
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

from littlehorse.durable import task
from tests.durable.values.library_types.saving_programs import commit, session_at


class SeatTable(DeclarativeBase):
    pass


class Seat(SeatTable):
    __tablename__ = "seat"
    id: Mapped[int] = mapped_column(primary_key=True)
    status: Mapped[str] = mapped_column(default="free")
    notes: Mapped[dict[str, int]] = mapped_column(MutableDict.as_mutable(JSON), default=dict)
    bids: Mapped[list["Bid"]] = relationship(back_populates="seat", lazy="selectin", cascade="all, delete-orphan")


class Bid(SeatTable):
    __tablename__ = "bid"
    id: Mapped[int] = mapped_column(primary_key=True)
    price: Mapped[int]
    seat_id: Mapped[int] = mapped_column(ForeignKey("seat.id"))
    seat: Mapped[Seat] = relationship(back_populates="bids")


@task
def create(url: str) -> Seat:
    commit(url, Seat())
    with session_at(url) as session:
        return session.get_one(Seat, 1)


@task
def change(url: str, seat: Seat, code: str, fails: bool = False) -> None:
    with session_at(url) as session, session.begin():
        session.add(seat)
        exec(code)
    if fails:
        raise ConnectionError


@task
def lock(url: str, seat: Seat, pin: SecretStr) -> None:
    seat.status = pin.get_secret_value()[::-1]
    commit(url, seat)


@task
def stored(url: str) -> list[Any]:
    with session_at(url) as session:
        seat = session.get_one(Seat, 1)
        return [seat.status, dict(seat.notes), [bid.price for bid in seat.bids]]
