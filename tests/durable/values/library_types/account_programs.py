"""Operations on an account, for a comparison of workflows with plain SQLAlchemy."""

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any

from sqlalchemy import JSON, Engine, ForeignKey, orm, select, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession
from sqlalchemy.ext.mutable import MutableDict
from sqlalchemy.orm import Mapped, Session, mapped_column, relationship

from littlehorse.durable import task, workflow


class AccountTable(orm.DeclarativeBase):
    pass


class Tag(AccountTable):
    __tablename__ = "tag"
    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str]
    account_id: Mapped[int] = mapped_column(ForeignKey("account.id"))


class Visit(AccountTable):
    __tablename__ = "visit"
    id: Mapped[int] = mapped_column(primary_key=True)
    account_id: Mapped[int] = mapped_column(ForeignKey("account.id"))


class Account(AccountTable):
    __tablename__ = "account"
    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]
    status: Mapped[str]
    notes: Mapped[dict[str, int]] = mapped_column(MutableDict.as_mutable(JSON))
    untracked: Mapped[dict[str, int]] = mapped_column(JSON)
    tags: Mapped[set[Tag]] = relationship(lazy="selectin", cascade="all, delete-orphan")
    visits: orm.WriteOnlyMapped[Visit] = relationship(passive_deletes=True, cascade="save-update")

    @orm.reconstructor
    def name_it(self) -> None:
        self.label = f"account {self.id}"


class Database:
    engine: Engine
    async_engine: AsyncEngine | None = None
    expires = True


IN_TASK = [
    "session.add(row); session.commit()",
    "session.add(row); row.balance -= 10; session.commit()",
    "session.add(row); row.status = 'open'; session.commit()",
    "row.status = 'held'; session.add(row); session.commit()",
    "session.add(row); row.balance = Account.balance + 1; session.commit()",
    "session.add(row); row.balance = Account.balance * 2; session.commit(); session.refresh(row)",
    "session.add(row); row.notes['task'] = row.balance; session.commit()",
    "session.add(row); row.untracked = {**row.untracked, 'task': 1}; session.commit()",
    "session.add(row); row.tags.add(Tag(name='task')); session.commit()",
    "session.add(row); row.tags.clear(); session.commit()",
    "session.add(row); row.visits.add(Visit()); session.commit()",
    "session.add(row); row.balance = 0; session.flush(); session.rollback()",
    "session.add(row); seen += [row.label, row.balance, row.status, len(row.tags)]; session.commit()",
    "session.add(row); session.commit(); session.refresh(row)",
    "session.merge(row).balance -= 3; session.commit()",
]
FAILING_COMMIT = "session.add(row); row.status = None; session.commit()"
ROLLBACKS = [
    "session.add(row); row.balance = 0; session.flush(); session.rollback()",
    "session.add(row); session.rollback(); session.refresh(row)",
    "session.add(row); session.flush(); session.rollback(); row.status = 'failed'; session.commit()",
    "session.add(row); session.commit(); row.tags.clear(); session.flush(); session.rollback()",
    "session.add(row); inner = session.begin_nested(); row.balance = 0; inner.rollback(); session.commit()",
    FAILING_COMMIT,
]
BY_OTHER_WRITER = [
    "update account set balance = balance + 500",
    "update account set status = 'blocked'",
    "update account set notes = json_set(notes, '$.other', balance), untracked = json_set(untracked, '$.other', 1)",
    "insert into tag (name, account_id) values ('other', 1)",
]
IN_WORKFLOW = ["open", "closed", "count", "note", "tag", "read"]


def reset() -> None:
    with Database.engine.begin() as connection:
        for table in ("visit", "tag", "account"):
            connection.execute(text(f"delete from {table}"))
        connection.execute(text("insert into account values (1, 100, 'open', '{}', '{}')"))


def content() -> list[object]:
    with Session(Database.engine) as session:
        columns = session.execute(select(Account.balance, Account.status, Account.notes, Account.untracked)).one()
        return [*columns, sorted(session.scalars(select(Tag.name))), len(session.scalars(select(Visit.id)).all())]


@task
async def load() -> Account:
    with Session(Database.engine) as session:
        return session.get_one(Account, 1)


@task
async def write(statement: str) -> None:
    with Database.engine.begin() as connection:
        connection.execute(text(statement))


@task
async def execute(row: Account, code: str) -> list[Any]:
    seen: list[object] = []

    def work(session: Session) -> None:
        exec(code, globals(), {"session": session, "row": row, "seen": seen})

    if Database.async_engine is None:
        with Session(Database.engine, expire_on_commit=Database.expires) as session:
            work(session)
    else:
        async with AsyncSession(Database.async_engine, expire_on_commit=Database.expires) as async_session:
            await async_session.run_sync(work)
    return [*seen, *content()]


@workflow
async def execute_in_child(row: Account, code: str) -> list[Any]:
    return await execute(row, code)


def change(row: Account, step: str) -> object:
    if step == "count":
        row.balance += 7
    elif step == "note":
        row.notes["workflow"] = row.notes.get("workflow", 0) + 1
    elif step == "tag":
        row.tags.add(Tag(name="workflow"))
    elif step == "read":
        return [row.label, row.balance, row.status, dict(row.notes), len(row.tags)]
    else:
        row.status = step
    return None


Call = Callable[..., Awaitable[Any]]


async def take_steps(steps: list[str], row: Account, in_task: Call, in_child: Call, by_other: Call) -> list[Any]:
    """Returns what each step has seen, up to the first error."""
    seen: list[object] = []
    try:
        for step in steps:
            if step in BY_OTHER_WRITER:
                seen.append(await by_other(step))
            elif step in IN_WORKFLOW:
                seen.append(change(row, step))
            elif step == FAILING_COMMIT:
                with contextlib.suppress(IntegrityError):
                    await in_task(row, step)
                seen.append(None)
            elif step.startswith("child: "):
                seen.append(await in_child(row, step.removeprefix("child: ")))
            else:
                seen.append(await in_task(row, step))
    except Exception as error:
        seen.append(f"{type(error).__name__}: {error}")
    return seen


@workflow
async def operate(steps: list[str]) -> list[Any]:
    return await take_steps(steps, await load(), execute, execute_in_child, write)
