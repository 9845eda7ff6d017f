"""Keeps the SQLite connections of a test process open until its end, and closes them then.

The programs under test connect when they are imported, as real ones do, and the product itself never opens a database.
Once a test drops such a module, the warning about its connection would fail whichever test next collects the garbage.
"""

import contextlib
import sqlite3
from typing import Any

import pytest


def pytest_configure(config: pytest.Config) -> None:
    """Replaces `sqlite3.connect`, also under the name that SQLAlchemy and Django use."""
    original = sqlite3.connect

    def connect(*arguments: Any, **options: Any) -> sqlite3.Connection:
        connection: sqlite3.Connection = original(*arguments, **options)
        config.add_cleanup(lambda: _close(connection))
        return connection

    for module in (sqlite3, sqlite3.dbapi2):
        vars(module)["connect"] = connect


def _close(connection: sqlite3.Connection) -> None:
    # A connection may be restricted to the thread that has opened it.
    with contextlib.suppress(sqlite3.ProgrammingError):
        connection.close()
