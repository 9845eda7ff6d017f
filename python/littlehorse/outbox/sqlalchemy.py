"""The outbox for SQLAlchemy's sessions, with or without asyncio. See docs/connect/fastapi.md."""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from collections.abc import AsyncIterator, Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

try:
    import sqlalchemy as sa
    from sqlalchemy import event, orm, util
    from sqlalchemy.dialects import mysql
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"{__name__} needs the package sqlalchemy: pip install sqlalchemy", name=error.name
    ) from error

from littlehorse._connection import redirection
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.outbox.delivery import LEASE_MS, Delivery, Offload, Row, relaying
from littlehorse.outbox.message import TITLE_LENGTH_MAX, Message
from littlehorse.outbox.sender import Outcomes
from littlehorse.outbox.writer import Draft, OutboxWriter

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession

__all__ = ["Outbox"]

_log = Log("outbox")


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
        if callable(session) and given is not session():  # unlike a scoped session
            raise TypeError(
                f"This {type(session).__name__} makes a new session, which nothing would commit. Give the outbox the "
                "session of your transaction: `with Session.begin() as session: outbox.of(session).start(...)`"
            )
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
        transaction = session.get_transaction()
        if transaction is not None and not transaction.is_active:  # as in a listener for `after_commit`
            raise RuntimeError(f"The transaction has ended, so the outbox cannot store the {message.title} in it")
        row = self._row_class()
        row.stream = message.stream
        row.title = message.title
        row.message = message.encode()
        row.due_ms = message.created_ms + LEASE_MS
        session.add(row)
        # `session.info` has this outbox's `_Writes` under the key `self`, and its drafts by row under `(self, Draft)`.
        if self not in session.info:
            session.info[self] = _Writes(session)
            # Unlike `after_commit`, this event comes when the session has returned its connection to the pool.
            event.listen(session, "after_transaction_end", self._on_transaction_end)
        session.info[self].add(row)
        return row

    def _add_draft(self, session: orm.Session, draft: Draft) -> None:
        """Adds a row whose message is updated after the next flush. Flushing an AsyncSession now would need `await`."""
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
        """Sends the rows of a transaction that was committed, and reports those that were dropped by `close`."""
        writes: _Writes = session.info[self]
        if transaction.nested:
            writes.ending = None  # that of a savepoint
        if transaction.parent is not None:
            return
        ending, rows = writes.take()
        if not rows:
            return
        session.info.get((self, Draft), {}).clear()
        bind = session.get_bind(self._row_class)
        # An enclosed session runs inside the transaction of a connection, which its caller may still commit or roll
        # back. Its rows are therefore left to workers, except in a test, which never commits (09/E-3261).
        is_enclosed = isinstance(bind, sa.Connection) and bind.in_transaction()
        if ending == "commit" and (not is_enclosed or redirection.current is not None):
            streams = [row.stream for row in rows]
            self._delivery.send_committed(_Table(bind, self.table), streams, _offload_for(bind.engine))
        elif ending is None:
            keeps_flushed_rows = is_enclosed and session.join_transaction_mode != "create_savepoint"
            _report_dropped([row for row in rows if not (keeps_flushed_rows and sa.inspect(row.instance).has_identity)])


class _WrittenRow(NamedTuple):
    """A row, and the columns that are needed after a commit has expired them."""

    instance: Any
    stream: str
    title: str


class _Writes:
    """The rows that a session has written in its present transaction.

    Attributes:
        ending: How the transaction is ending. It stays None if the session is only closed.
    """

    def __init__(self, session: orm.Session) -> None:
        self.ending: Literal["commit", "rollback"] | None = None
        self._rows: list[_WrittenRow] = []
        event.listen(session, "after_commit", lambda _: setattr(self, "ending", "commit"))
        event.listen(session, "after_rollback", lambda _: setattr(self, "ending", "rollback"))
        weakref.finalize(session, _report_dropped, self._rows)  # a session need not be closed

    def add(self, row: Any) -> None:
        self._rows.append(_WrittenRow(row, row.stream, row.title))

    def take(self) -> tuple[str | None, list[_WrittenRow]]:
        """Returns the ending and the rows, and begins with the next transaction."""
        taken = self.ending, self._rows.copy()
        self.ending = None
        self._rows.clear()
        return taken


def _report_dropped(rows: Sequence[_WrittenRow]) -> None:
    """Logs rows that were neither committed nor rolled back on purpose (09/E-3260)."""
    if rows:
        others = f" and {len(rows) - 1} more" if len(rows) > 1 else ""
        _log.error(
            "The outbox has dropped the %s%s, because the session ended without a commit. "
            "Call the outbox before `session.commit()`",
            rows[0].title,
            others,
        )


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

    def __init__(self, bind: sa.Engine | sa.Connection, table: sa.Table) -> None:
        self._bind = bind
        self._table = table
        self._columns = table.c

    def claim(self, now_ms: int, until_ms: int, limit: int) -> dict[int, str]:
        columns = self._columns
        is_due = columns.due_ms <= now_ms
        with self._connection() as connection:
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

    def read(self, streams: Collection[str], after_id: int, limit: int) -> Sequence[Row]:
        columns = self._columns
        query = sa.select(columns.id, columns.title, columns.message, columns.refusals)
        query = query.where(columns.stream.in_(streams), columns.id > after_id)
        with self._connection() as connection:
            return [Row(*row) for row in connection.execute(query.order_by(columns.id).limit(limit))]

    def delete(self, ids: Collection[int]) -> None:
        self._change(sa.delete(self._table).where(self._columns.id.in_(ids)))

    def keep_refused(self, id: int, refusals: int, error: str, due_ms: int) -> None:
        update = sa.update(self._table).where(self._columns.id == id)
        self._change(update.values(refusals=refusals, error=error, due_ms=due_ms))

    def _change(self, statement: sa.Update | sa.Delete) -> int:
        with self._connection() as connection:
            return connection.execute(statement).rowcount

    @contextlib.contextmanager
    def _connection(self) -> Iterator[sa.Connection]:
        """Commits at the end of the block, unless the connection is inside the transaction of a test."""
        if isinstance(self._bind, sa.Engine):
            with self._bind.begin() as connection:
                yield connection
        elif self._bind.in_transaction():
            yield self._bind
        else:
            with self._bind.begin():
                yield self._bind
