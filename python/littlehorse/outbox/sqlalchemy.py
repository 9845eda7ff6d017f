"""The outbox for SQLAlchemy's sessions, with or without asyncio. See docs/fastapi.md."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Any

try:
    import sqlalchemy as sa
    from sqlalchemy import event, orm, util
    from sqlalchemy.dialects import mysql
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"{__name__} needs the package sqlalchemy: pip install sqlalchemy", name=error.name
    ) from error

from littlehorse.config import LHConfig
from littlehorse.outbox.delivery import LEASE_MS, Delivery, Offload, Row, relaying
from littlehorse.outbox.message import TITLE_LENGTH_MAX, Message
from littlehorse.outbox.sender import Outcomes
from littlehorse.outbox.writer import Draft, OutboxWriter

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession

__all__ = ["Outbox"]


class Outbox:
    """A table for starts and events that commit or roll back with a session.

        outbox = Outbox(Base.metadata)

        outbox.of(session).start(onboard, user.id)
        session.commit()

    Args:
        metadata: That of the application's tables, so that `create_all` and Alembic create this one, too.
        name: Name of the table.
        config: How to connect to the server; by default the settings of the environment.
    """

    def __init__(self, metadata: sa.MetaData, name: str = "littlehorse_outbox", config: LHConfig | None = None) -> None:
        self.table = sa.Table(
            name,
            metadata,
            sa.Column("id", sa.BigInteger().with_variant(sa.Integer, "sqlite"), primary_key=True),
            sa.Column("stream", sa.String(32), nullable=False, index=True),
            sa.Column("title", sa.String(TITLE_LENGTH_MAX), nullable=False),
            sa.Column("message", sa.Text().with_variant(mysql.LONGTEXT, "mysql", "mariadb"), nullable=False),
            sa.Column("due_ms", sa.BigInteger, nullable=False, index=True),
            sa.Column("refusals", sa.Integer, nullable=False, default=0),
            sa.Column("error", sa.Text, nullable=False, default=""),
            # Otherwise a new row could get the id of one that a slower sender is about to delete.
            sqlite_autoincrement=True,
        )
        """The rows that have not been sent. One that the server has refused has `refusals` and an `error`."""
        self._row_class = type("OutboxRow", (), {})
        self._registry = orm.registry(metadata=metadata)
        self._registry.map_imperatively(self._row_class, self.table)
        self._delivery = Delivery(config, relay_name="`outbox.relay`")

    def of(self, session: orm.Session | AsyncSession | orm.scoped_session[Any]) -> OutboxWriter:
        """Returns the methods that start runs and send events in a session's transaction. They need no `await`."""
        given: Any = session() if callable(session) else session
        plain = getattr(given, "sync_session", given)
        if not isinstance(plain, orm.Session):
            raise TypeError(f"The outbox needs a Session or an AsyncSession, not {type(session).__name__}")
        return OutboxWriter(partial(self._add, plain), partial(self._add_draft, plain))

    @contextlib.asynccontextmanager
    async def relay(self, engine: sa.Engine | AsyncEngine) -> AsyncIterator[None]:
        """Sends the rows that their own process could not send, during an `async with` block such as a lifespan."""
        plain = engine if isinstance(engine, sa.Engine) else engine.sync_engine
        send_due = partial(self._delivery.send_due, _Table(plain, self.table), _offload_for(plain))
        thread = ThreadPoolExecutor(1, "outbox")
        if plain.dialect.is_async:
            step: Callable[[], Any] = partial(util.greenlet_spawn, send_due)
        else:
            step = partial(asyncio.get_running_loop().run_in_executor, thread, send_due)
        try:
            async with relaying(step):
                yield
        finally:
            await asyncio.to_thread(thread.shutdown)

    def _add(self, session: orm.Session, message: Message) -> Any:
        row = self._row_class()
        row.stream = message.stream
        row.title = message.title
        row.message = message.encode()
        row.due_ms = message.created_ms + LEASE_MS
        session.add(row)
        if self not in session.info:
            session.info[self] = []
            # Unlike `after_commit`, this event comes when the session has returned its connection to the pool.
            event.listen(session, "after_transaction_end", self._on_transaction_end)
        session.info[self].append(message.stream)
        return row

    def _add_draft(self, session: orm.Session, draft: Draft) -> None:
        """Waits for the next flush, because that of an AsyncSession would need an `await`."""
        row = self._add(session, draft.message)
        if (self, Draft) not in session.info:
            session.info[self, Draft] = {}
            event.listen(session, "after_flush_postexec", self._on_flush)
        session.info[self, Draft][row] = draft

    def _on_flush(self, session: orm.Session, _context: object) -> None:
        drafts = session.info[self, Draft]
        for row, draft in list(drafts.items()):
            if sa.inspect(row).persistent and any(unsaved in session for unsaved in draft.unsaved_rows):
                draft.refresh()
                # An assignment would wait for another flush, which the rollback of a savepoint could undo.
                update = sa.update(self.table).where(self.table.c.id == row.id).values(message=draft.message.encode())
                session.execute(update, bind_arguments={"mapper": self._row_class})
            if not draft.unsaved_rows:
                del drafts[row]

    def _on_transaction_end(self, session: orm.Session, transaction: orm.SessionTransaction) -> None:
        """Sends what another connection can read of the session's streams, which is only what was committed."""
        if transaction.parent is not None or not session.info[self]:
            return
        session.info.get((self, Draft), {}).clear()
        streams = session.info[self]
        session.info[self] = []
        engine = session.get_bind(self._row_class)
        # A session on a Connection may be inside a transaction of its caller. Workers send its rows.
        if isinstance(engine, sa.Engine):
            self._delivery.send_committed(_Table(engine, self.table), streams, _offload_for(engine))


def _offload_for(engine: sa.Engine) -> Offload:
    """With an asynchronous driver, the code runs in a greenlet of the event loop, which must not block."""

    def offload(function: Callable[[], Outcomes]) -> Outcomes:
        if not engine.dialect.is_async:
            return function()
        wait = getattr(util, "await_", None) or util.await_only  # renamed in SQLAlchemy 2.1
        outcomes: Outcomes = wait(asyncio.to_thread(function))
        return outcomes

    return offload


class _Table:
    """See `delivery.Table`."""

    def __init__(self, engine: sa.Engine, table: sa.Table) -> None:
        self._engine = engine
        self._table = table
        self._columns = table.c

    def claim(self, now_ms: int, until_ms: int, limit: int) -> dict[int, str]:
        columns = self._columns
        is_due = columns.due_ms <= now_ms
        with self._engine.connect() as connection:
            found = connection.execute(
                sa.select(columns.id, columns.stream).where(is_due).order_by(columns.id).limit(limit)
            )
            streams = {row.id: row.stream for row in found}
        if not streams:
            return {}
        has_claimed = self._change(
            sa.update(self._table).where(columns.id.in_(streams), is_due).values(due_ms=until_ms)
        )
        return streams if has_claimed else {}

    def read(self, streams: Collection[str], claimed: Collection[int], limit: int) -> Sequence[Row]:
        columns = self._columns
        query = sa.select(columns.id, columns.title, columns.message, columns.refusals)
        query = query.where(columns.stream.in_(streams), (columns.refusals == 0) | columns.id.in_(list(claimed)))
        with self._engine.connect() as connection:
            return [Row(*row) for row in connection.execute(query.order_by(columns.id).limit(limit))]

    def delete(self, ids: Collection[int]) -> None:
        self._change(sa.delete(self._table).where(self._columns.id.in_(ids)))

    def keep_refused(self, id: int, refusals: int, error: str, due_ms: int) -> None:
        update = sa.update(self._table).where(self._columns.id == id)
        self._change(update.values(refusals=refusals, error=error, due_ms=due_ms))

    def _change(self, statement: sa.Update | sa.Delete) -> int:
        with self._engine.begin() as connection:
            return connection.execute(statement).rowcount
