"""Workflows that write or lock inside a `with` statement, and wait there. Each has a file of its own in this folder."""

import contextlib
import fcntl
import io
import os
import sqlite3
from collections.abc import Iterator

import django
import psycopg
import sqlalchemy
import structlog
from django.conf import settings
from django.db import connection, transaction
from django.utils import translation
from sqlalchemy.orm import Session

from littlehorse.durable import receive, workflow

INSERT = "insert into orders values (1)"

os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "true"
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "django-atomic.db"}})
django.setup()

shared = sqlite3.connect("sqlite-global.db", check_same_thread=False)
stacked = sqlite3.connect("sqlite-stack.db", check_same_thread=False)
brief = sqlite3.connect("sqlite-left.db", check_same_thread=False)
engine = sqlalchemy.create_engine("sqlite:///sqlalchemy-engine.db")
session = Session(sqlalchemy.create_engine("sqlite:///sqlalchemy-session.db"))
other_session = Session(sqlalchemy.create_engine("sqlite:///sqlalchemy-transaction.db"))
postgres = psycopg.connect()
other_postgres = psycopg.connect(autocommit=True)


@contextlib.contextmanager
def booking() -> Iterator[None]:
    with transaction.atomic():
        yield


@workflow
async def django_atomic() -> None:
    with booking():
        connection.cursor().execute(INSERT)
        await receive("go")


@workflow
async def sqlite_global() -> None:
    with shared:
        shared.execute(INSERT)
        await receive("go")


@workflow
async def sqlite_local() -> None:
    with sqlite3.connect("sqlite-local.db") as database:
        database.execute(INSERT)
        await receive("go")


@workflow
async def sqlite_stack() -> None:
    with contextlib.ExitStack() as stack:
        stack.enter_context(stacked).execute(INSERT)
        await receive("go")


@workflow
async def sqlite_left() -> None:
    with brief:
        brief.execute(INSERT)
    await receive("go")


@workflow
async def sqlalchemy_engine() -> None:
    with engine.begin() as database:
        database.execute(sqlalchemy.text(INSERT))
        await receive("go")


@workflow
async def sqlalchemy_session() -> None:
    with session:
        session.execute(sqlalchemy.text(INSERT))
        await receive("go")
        session.commit()


@workflow
async def sqlalchemy_transaction() -> None:
    with other_session.begin():
        other_session.execute(sqlalchemy.text(INSERT))
        await receive("go")


@workflow
async def psycopg_connection() -> None:
    with postgres:
        postgres.execute(INSERT)
        await receive("go")


@workflow
async def psycopg_transaction() -> None:
    with other_postgres.transaction():
        other_postgres.execute(INSERT)
        await receive("go")


@workflow
async def locked_file() -> None:
    with open("lock", "w") as file:  # noqa: ASYNC230
        fcntl.flock(file, fcntl.LOCK_EX)
        await receive("go")


@workflow
async def portable() -> None:
    with (
        contextlib.suppress(KeyError),
        contextlib.closing(io.StringIO()),
        structlog.contextvars.bound_contextvars(order=1),
        translation.override(None),
    ):
        await receive("go")
