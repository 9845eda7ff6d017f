"""Tasks that save rows in the database at a URL."""

from typing import Any

from sqlalchemy import NullPool
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlmodel import Session, create_engine

from littlehorse.durable import task
from tests.durable.values.tables import Club, Player


def session_at(url: str) -> Session:
    return Session(create_engine(url, poolclass=NullPool))


def commit(url: str, *rows: Any) -> None:
    with session_at(url) as session:
        session.add_all(rows)
        session.commit()


@task
def save(url: str, club: Club) -> None:
    commit(url, club)


@task
def save_both(url: str, club: Club, player: Player) -> None:
    commit(url, club, player)


@task
async def save_async(url: str, club: Club) -> None:
    engine = create_async_engine(url.replace("sqlite", "sqlite+aiosqlite", 1), poolclass=NullPool)
    async with AsyncSession(engine) as session, session.begin():
        session.add(club)


@task
def save_and_fail(url: str, club: Club) -> None:
    commit(url, club)
    raise ConnectionError


@task
def roll_back(url: str, club: Club) -> None:
    with session_at(url) as session:
        session.add(Club(name="begins the transaction"))
        with session.begin_nested():
            session.add(club)
