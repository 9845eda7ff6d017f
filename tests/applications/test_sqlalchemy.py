"""The outbox with SQLAlchemy's sessions, and what it sends for each kind of row."""

import asyncio
import gc
import json
import random
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
import sqlalchemy as sa
from pydantic import BaseModel, SecretStr
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from littlehorse.client import Client, InvalidRequest
from littlehorse.config import LHConfig
from littlehorse.durable import CONTEXT, Backoff, deploy, receive, task, workflow
from littlehorse.outbox import delivery
from littlehorse.outbox.sqlalchemy import Outbox, _Table
from littlehorse.testing import Server, until
from littlehorse.worker import WorkerContext
from tests.support.ports import free_port

SECONDS = 30


class Order(BaseModel):
    price: Decimal


@workflow
async def onboard(order: Order) -> Decimal:
    return order.price


@workflow
async def collect(count: int) -> list[str]:
    return [await receive("noted", str) for _ in range(count)]


@workflow
async def await_payment(reference: str) -> Decimal:
    return (await receive("paid", Order, key=reference)).price


@task
def render(pages: list[int], dpi: int = 72, context: WorkerContext = CONTEXT) -> str:
    assert dpi > 0 or context.attempt_number == 1
    return f"{pages} at {dpi}"


class Change(BaseModel):
    note: str = ""
    due: datetime | None = None
    token: SecretStr | None = None
    extras: dict[str, Any] = {}


arrived_changes: list[str] = []


def shown(changes: list[Change]) -> str:
    tokens = [change.token and change.token.get_secret_value() for change in changes]
    return repr([[change.model_dump(exclude_unset=True) for change in changes], tokens])


@task
def note_changes(first: Change, others: list[Change]) -> None:
    arrived_changes.append(shown([first, *others]))


@workflow
async def change_all(first: Change, others: list[Change]) -> None:
    await note_changes(first, [*others, await receive("changed", Change)])


ORDER = Order(price=Decimal("9.90"))


@dataclass
class Database:
    """A database in a file, with the table of an outbox."""

    engine: sa.Engine
    outbox: Outbox

    def rows(self) -> list[Any]:
        with self.engine.connect() as connection:
            return list(connection.execute(self.outbox.table.select().order_by("id")))

    def change_rows(self, **values: object) -> None:
        with self.engine.begin() as connection:
            connection.execute(self.outbox.table.update().values(**values))

    def without_server(self, port: int = 0) -> Outbox:
        """Returns the outbox of a process for which the server is down."""
        config = LHConfig()
        config._settings = type(config._settings)(
            {"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": str(port or free_port())}
        )
        return Outbox(sa.MetaData(), config=config)

    def relay(self) -> None:
        """Does what a worker does, until only refused rows are left."""

        async def run() -> None:
            async with Outbox(sa.MetaData()).relay(self.engine):
                await asyncio.to_thread(until, lambda: all(row.refusals and row.due_ms for row in self.rows()))

        self.change_rows(due_ms=0)
        asyncio.run(run())


@pytest.fixture
def database(tmp_path: Path, lh_server: Server) -> Iterator[Database]:
    """With a single connection, so that a second one for the outbox would never be free."""
    engine = sa.create_engine(f"sqlite:///{tmp_path}/shop.db", pool_size=1, max_overflow=0)
    metadata = sa.MetaData()
    outbox = Outbox(metadata)
    metadata.create_all(engine)
    yield Database(engine, outbox)
    engine.dispose()


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected


def test_only_committed_starts_are_sent(database: Database, client: Client) -> None:
    """09/E-2521."""
    deploy(onboard)
    with Session(database.engine) as session:
        outbox = database.outbox.of(session)
        outbox.start(onboard, ORDER, key="undone")
        session.flush()
        session.rollback()
        outbox.start(onboard, ORDER, key="kept")
        savepoint = session.begin_nested()
        outbox.start(onboard, ORDER, key="savepoint")
        session.flush()
        savepoint.rollback()
        assert list(client.runs(onboard)) == []
        session.commit()
        outbox.start(onboard, ORDER, key="never-committed")
    assert [run.id for run in client.runs(onboard)] == ["kept"]
    assert database.rows() == []


def test_an_asynchronous_session_and_its_relay(database: Database, client: Client) -> None:
    """09/E-2521, E-2522."""

    async def run() -> None:
        engine = create_async_engine(database.engine.url.set(drivername="sqlite+aiosqlite"))
        for key, outbox in (("at-once", database.outbox), ("relayed", database.without_server())):
            async with AsyncSession(engine) as session, session.begin():
                outbox.of(session).start(onboard, ORDER, key=key)
        assert [row.title for row in database.rows()] == ["workflow 'onboard' for the key 'relayed'"]
        database.change_rows(due_ms=0)
        async with database.outbox.relay(engine):
            await asyncio.to_thread(until, lambda: not database.rows())
        await engine.dispose()

    deploy(onboard)
    asyncio.run(run())
    assert sorted(run.id for run in client.runs(onboard)) == ["at-once", "relayed"]


def test_every_kind_has_one_effect_however_often_it_is_sent(
    database: Database, client: Client, lh_server: Server
) -> None:
    """09/E-2522: as when a process dies between sending a row and deleting it."""
    with Session(database.engine) as session, session.begin():
        outbox = database.without_server().of(session)
        random_key = outbox.start(onboard, ORDER)
        outbox.workflow(collect, key="replaced")(9)
        outbox.workflow(collect, key="replaced", if_open="replace")(3)
        for note in "aab":
            outbox.run("replaced").send_event("noted", note)
        outbox.workflow("await-payment", key="2026/1")(reference="r/1")
        outbox.send_event("paid", "r/1", ORDER)
        outbox.task(render, key="again", if_ended="start")([1])
        outbox.task(render.with_options(retries=1, backoff=Backoff(60)), key="retried")([2], dpi=0)
    rows = [row._asdict() for row in database.rows()]
    with lh_server.workers(onboard, collect, await_payment, render):
        for _ in range(2):
            database.relay()
            lh_server.skip()
            assert database.rows() == []
            with database.engine.begin() as connection:
                connection.execute(database.outbox.table.insert(), rows)
        assert client.run("retried").status() == "RUNNING"
        lh_server.skip(seconds=61)
        results = [client.run(key).result(timeout=SECONDS) for key in (random_key, "replaced", "2026/1", "retried")]
    assert results == ["9.90", ["a", "a", "b"], "9.90", "[2] at 0"]
    assert [len(list(client.runs(name))) for name in ("onboard", "collect", "task-render")] == [1, 2, 2]


@pytest.mark.parametrize("is_by_name", [False, True])
def test_values_arrive_as_they_were_written(
    database: Database, client: Client, lh_server: Server, is_by_name: bool
) -> None:
    """09/E-2520, 03/E-2200"""
    arrived_changes.clear()
    first = Change(due=datetime(2027, 7, 1, 9, tzinfo=ZoneInfo("Europe/Berlin")), token=SecretStr("open sesame"))
    others = [Change(extras={"price": Decimal("1.10"), "size": (1, 2)}), Change(note="")]
    with Session(database.engine) as session, session.begin():
        outbox = database.without_server().of(session)
        outbox.start("change-all" if is_by_name else change_all, first=first, others=others, key="run")  # type: ignore[arg-type]
        outbox.run("run").send_event("changed", first)
        outbox.run_task("note-changes" if is_by_name else note_changes, first=first, others=others, key="job")
    with lh_server.workers(change_all, note_changes):
        database.relay()
        assert [row.error for row in database.rows()] == []
        assert [client.run(key).wait(timeout=SECONDS) for key in ("run", "job")] == ["COMPLETED"] * 2
    assert set(arrived_changes) == {shown([first, *others, first]), shown([first, *others])}


def test_the_rows_of_a_key_keep_their_order_across_an_outage(
    database: Database, client: Client, lh_server: Server
) -> None:
    """09/E-2521: the second commit also sends the rows that the first has left."""
    with lh_server.workers(collect), Session(database.engine) as session:
        down = database.without_server().of(session)
        down.start(collect, 2, key="notes")
        down.run("notes").send_event("noted", "first")
        session.commit()
        database.outbox.of(session).run("notes").send_event("noted", "second")
        session.commit()
        assert client.run("notes").result(timeout=SECONDS) == ["first", "second"]


def test_refused_rows_are_kept_and_block_no_others(
    database: Database, client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    """09/E-2523."""
    deploy(collect)
    with Session(database.engine) as session, session.begin():
        outbox = database.without_server().of(session)
        outbox.start(collect, 1, key="damaged")
        session.flush()
        session.execute(database.outbox.table.update().values(message="{"))
        outbox.start(onboard, ORDER, key="undeployed")
        outbox.workflow("collect", key="mistyped")(count="many")
        outbox.start(collect, 1, key="good")
        outbox.run_task(render, [], key="good")
    database.relay()
    errors = [row.error.partition(":")[0] for row in database.rows()]
    assert errors == ["ValueError", "NotFound", "InvalidRequest", "Conflict"]
    reported = {
        record.args[0] for record in caplog.records if record.name == "littlehorse.outbox" and "is kept" in record.msg
    }
    assert reported == {row.id for row in database.rows()}
    assert [run.id for run in client.runs(collect)] == ["good"]
    deploy(onboard)
    database.relay()
    assert [row.refusals for row in database.rows()][1:] == [2, 2]
    assert [run.id for run in client.runs(onboard)] == ["undeployed"]


def test_a_silent_server_delays_one_commit(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-2521: later commits do not even read their rows."""
    monkeypatch.setattr(delivery, "AFTER_COMMIT_SECONDS", 0.1)
    monkeypatch.setattr(delivery, "PAUSE_SECONDS", 600)
    statements: list[str] = []
    sa.event.listen(database.engine, "before_cursor_execute", lambda *call: statements.append(call[2].split()[0]))
    with socket.create_server(("127.0.0.1", 0)) as silent, Session(database.engine) as session:
        outbox = database.without_server(silent.getsockname()[1]).of(session)
        for _ in range(3):
            outbox.start(collect, 1)
            session.commit()
    assert statements == ["INSERT", "SELECT", "INSERT", "INSERT"]


def test_a_delay_counts_from_the_call(database: Database, client: Client, lh_server: Server) -> None:
    """09/E-2520: rows as this release stores them, which were written 50 minutes ago."""
    created_ms = delivery.now_ms() - 50 * 60_000
    stored = {"id": "a", "created_ms": created_ms, "schema": "", "is_untyped": True, "options_of_key": {}}
    stored |= {"delay_seconds": 3600, "retries": None, "timeout_seconds": None, "expiry_seconds": None, "backoff": ""}
    messages = [
        stored | {"kind": "workflow", "name": "collect", "key": "run", "values": {"count": "OAA="}},
        stored | {"kind": "job", "name": "render", "key": "job", "values": {"pages": "GgNbN10="}},
    ]
    rows = [{"stream": str(n), "title": "", "message": json.dumps(row), "due_ms": 0} for n, row in enumerate(messages)]
    with database.engine.begin() as connection:
        connection.execute(database.outbox.table.insert(), rows)
    with lh_server.workers(collect, render):
        database.relay()
        assert database.rows() == []
        lh_server.skip(timedelta(minutes=8))
        assert "COMPLETED" not in [client.run(key).status() for key in ("run", "job")]
        lh_server.skip(timedelta(minutes=3))
        assert [client.run(key).result(timeout=SECONDS) for key in ("run", "job")] == [[], "[7] at 72"]


def test_a_field_that_the_deployed_version_would_drop_is_refused(database: Database) -> None:
    """09/E-1396, although the process that sends the row does not have its classes."""

    class Order(BaseModel):
        price: Decimal
        coupon: str = ""

    async def newer(order: Order) -> None: ...

    deploy(onboard)
    with Session(database.engine) as session, session.begin():
        database.outbox.of(session).start(workflow(name="onboard")(newer), Order(price=Decimal(1), coupon="TEA"))
    assert "has no field coupon" in database.rows()[0].error


@pytest.mark.parametrize(
    ("write", "kind", "text"),
    [
        (lambda outbox: outbox.start(onboard), TypeError, "missing a required argument"),
        (lambda outbox: outbox.start(collect, "one"), InvalidRequest, "count cannot be sent"),
        (lambda outbox: outbox.start(render, []), TypeError, "is not a workflow"),
        (lambda outbox: outbox.start(collect, 1, key=""), ValueError, "key is empty"),
        (lambda outbox: outbox.run_task(render), TypeError, "needs its input pages"),
        (lambda outbox: outbox.run_task(render, [], delay=5), TypeError, r"options to .*task\(task"),
        (lambda outbox: outbox.run_task("elsewhere", 1), TypeError, "inputs need names"),
        (lambda outbox: outbox.task(render, retries=-1)([]), ValueError, "retries is -1"),
        (lambda outbox: outbox.workflow(collect, key=1, if_open="refuse")(1), ValueError, "use a client"),
        (lambda outbox: outbox.workflow(collect, delay=-1)(1), ValueError, "delay is -1"),
        (lambda outbox: outbox.send_event("paid", 1, "x" * 4_000_000), InvalidRequest, "more than 3 MiB"),
        (lambda outbox: outbox.run(1).send_event(""), ValueError, "needs a name"),
    ],
)
def test_mistakes_are_raised_before_the_commit(write: Any, kind: type[Exception], text: str) -> None:
    with Session() as session:
        with pytest.raises(kind, match=text):
            write(Outbox(sa.MetaData()).of(session))
        assert not session.new


def test_the_warning_about_an_outage_names_the_relay(database: Database, caplog: pytest.LogCaptureFixture) -> None:
    with Session(database.engine) as session, session.begin():
        database.without_server().of(session).start(onboard, ORDER, key="late")
    assert "until `outbox.relay` can send them" in caplog.text


@pytest.mark.parametrize("ending", ["close", "flush", "savepoint", "collection", "rollback", "commit"])
def test_a_start_after_the_commit_is_not_lost_silently(
    database: Database, caplog: pytest.LogCaptureFixture, ending: str
) -> None:
    """09/E-3260."""
    deploy(collect)
    session = Session(database.engine)
    database.outbox.of(session).start(collect, 1, key="in-time")
    session.commit()
    database.outbox.of(session).start(collect, 1, key="late")
    if ending == "collection":
        del session
        gc.collect()
    else:
        session.begin_nested().commit() if ending == "savepoint" else getattr(session, ending)()
        session.close()
    is_lost = ending not in ("rollback", "commit")
    assert caplog.text.count("has dropped the workflow 'collect' for the key 'late', because") == is_lost
    assert "in-time" not in caplog.text


def test_a_listener_cannot_write_after_the_commit(database: Database) -> None:
    """09/E-3260."""
    with Session(database.engine) as session:
        sa.event.listen(session, "after_commit", lambda _: database.outbox.of(session).start(collect, 1))
        with pytest.raises(RuntimeError, match="transaction has ended"):
            session.commit()


@pytest.mark.parametrize("mode", ["conditional_savepoint", "create_savepoint"])
@pytest.mark.parametrize("is_async", [False, True])
def test_a_session_inside_the_transaction_of_a_test(
    database: Database, client: Client, mode: Any, is_async: bool
) -> None:
    """09/E-3261."""

    def sign_up(connection: sa.Connection) -> None:
        connection.begin()
        for ending in ("commit", "rollback"):
            with Session(connection, join_transaction_mode=mode) as session:
                database.outbox.of(session).start(collect, 1, key=ending)
                session.flush()
                getattr(session, ending)()
        connection.rollback()

    async def in_loop() -> None:
        engine = create_async_engine(database.engine.url.set(drivername="sqlite+aiosqlite"))
        async with engine.connect() as connection:
            await connection.run_sync(sign_up)
        await engine.dispose()

    deploy(collect)
    if is_async:
        asyncio.run(in_loop())
    else:
        with database.engine.connect() as connection:
            sign_up(connection)
    assert [run.id for run in client.runs(collect)] == ["commit"]


def test_in_production_only_the_outermost_commit_counts(
    database: Database, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """09/E-3261."""
    deploy(collect)
    with monkeypatch.context() as patch, database.engine.connect() as connection:
        patch.setattr("littlehorse._connection.redirection.current", None)
        for key in ("own", "enclosed"):
            with Session(connection) as session, session.begin():
                database.outbox.of(session).start(collect, 1, key=key)
            connection.rollback()
            connection.begin()
    assert ([run.id for run in client.runs(collect)], database.rows()) == (["own"], [])


@pytest.mark.parametrize("seed", range(6))
def test_events_keep_their_order_behind_a_refused_start(
    database: Database, client: Client, lh_server: Server, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """09/E-2523: whenever the deployment comes, and whichever row is due first."""
    monkeypatch.setattr(delivery, "BATCH_ROWS", 2)
    chance = random.Random(seed)
    notes = list("abcdefg")
    deployed_before = chance.choice(notes[2:5])
    table = _Table(database.engine, database.outbox.table)
    with Session(database.engine) as session:
        outbox = database.outbox.of(session)
        outbox.start(collect, len(notes), key="notes")
        for note in notes:
            if note == deployed_before:
                deploy(collect)
            if rows := database.rows():
                due = chance.choice([rows[0], chance.choice(rows)])
                table.keep_refused(due.id, due.refusals, due.error, due_ms=0)
                database.outbox._delivery.send_due(table, due_ms=0)
            outbox.run("notes").send_event("noted", note)
            session.commit()
    database.relay()
    with lh_server.workers(collect):
        assert client.run("notes").result(timeout=SECONDS) == notes


def test_an_event_does_not_reach_the_run_that_a_refused_start_should_replace(
    database: Database, client: Client
) -> None:
    """09/E-2523."""
    deploy(collect)
    client.start(collect, 1, key="notes")
    with Session(database.engine) as session, session.begin():
        outbox = database.outbox.of(session)
        outbox.workflow("collect", key="notes", if_open="replace")(count="many")
        outbox.run("notes").send_event("noted", "for the new run")
    start, event = database.rows()
    assert event.error == f"HeldBack: It waits for row {start.id}, which was refused"


def test_a_maker_of_sessions_is_refused() -> None:
    """Nothing would commit the session that it makes."""
    own = Outbox(sa.MetaData())
    maker: Any = orm.sessionmaker()
    with pytest.raises(TypeError, match="sessionmaker makes a new session"):
        own.of(maker)
    assert own.of(orm.scoped_session(maker))
