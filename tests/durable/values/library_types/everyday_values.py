"""Classes and functions that make the values of `test_everyday_values.py`."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass
from datetime import date
from typing import Any

import httpx
from sqlalchemy import ForeignKey, NullPool, create_engine, text
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, mapped_column, relationship


class Table(DeclarativeBase):
    pass


class Author(Table):
    __tablename__ = "author"
    id: Mapped[int] = mapped_column(primary_key=True)
    born: Mapped[date]
    books: Mapped[list["Book"]] = relationship()


class Book(MappedAsDataclass, Table):
    __tablename__ = "book"
    id: Mapped[int] = mapped_column(primary_key=True, init=False)
    author_id: Mapped[int] = mapped_column(ForeignKey("author.id"), init=False)
    title: Mapped[str]


class Declined(ValueError):
    def __init__(self, day: date) -> None:
        super().__init__()
        self.day = day
        self._key = "SECRET"

    def __str__(self) -> str:
        return f"declined with {len(self._key)} characters"


@dataclass
class Outcome:
    error: Exception | None = None


def selected() -> Any:
    with create_engine("sqlite://", poolclass=NullPool).connect() as connection:
        return connection.execute(text("select 'tea' as name, 2 as count")).freeze()()


def sqlite_row() -> Any:
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.row_factory = sqlite3.Row
        return connection.execute("select 'tea' as name").fetchone()


def status_error() -> httpx.HTTPStatusError:
    request = httpx.Request("GET", "http://bank.invalid/?key=SECRET", headers={"Authorization": "SECRET"})
    return httpx.HTTPStatusError("refused", request=request, response=httpx.Response(402, request=request))
