"""A row that is passed to the outbox before its flush is inserted once (09/E-2520)."""

from pathlib import Path

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from sqlmodel import SQLModel

from littlehorse.durable import receive, workflow
from littlehorse.outbox.sqlalchemy import Outbox
from tests.durable.values.library_types.saving_programs import save
from tests.durable.values.modules import SECONDS, serving
from tests.durable.values.tables import Club, Player


@workflow
async def found_club(url: str, club: Club, tags: list[str]) -> list[str]:
    await save(url, club)
    await save(url, await receive("founded", Club))
    return tags


def write_messages(outbox: Outbox, session: Session | AsyncSession, url: str) -> None:
    club = Club(name="red", players=[Player(name="ada")])
    tags = ["at the call"]
    session.add(club)
    outbox.of(session).start(found_club, url, club, tags, key="run")
    outbox.of(session).run("run").send_event("founded", club)
    tags.clear()
    added_later = Club(name="blue")
    outbox.of(session).run_task(save, url, added_later, key="job")
    session.add(added_later)


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("is_async", [False, True])
async def test_an_unflushed_row_is_inserted_once(is_async: bool, tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/clubs.db"
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    outbox = Outbox(sa.MetaData())
    outbox.table.create(engine)
    SQLModel.metadata.create_all(engine)
    async with serving(found_club) as client:
        if is_async:
            async_engine = create_async_engine(url.replace("sqlite", "sqlite+aiosqlite", 1), poolclass=sa.NullPool)
            async with AsyncSession(async_engine) as async_session, async_session.begin():
                write_messages(outbox, async_session, url)
        else:
            with Session(engine) as session, session.begin():
                write_messages(outbox, session, url)
                session.begin_nested().rollback()
        assert await client.run("run").result(timeout=SECONDS) == ["at the call"]
        await client.run("job").result(timeout=SECONDS)
    with engine.connect() as connection:
        names = connection.scalars(sa.text("select name from club union all select name from player"))
        assert list(names) == ["red", "blue", "ada"]
