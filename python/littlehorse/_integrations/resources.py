"""Tells whether an object is a *resource*, such as a client or a connection, and what its user has put into it.

A resource cannot be passed, and its usual use changes its insides. So only its settings and its contents say whether a
program has changed it. Classes are recognised by their qualified names, so that no library is imported.
"""

from __future__ import annotations

import gc
import io
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from types import AsyncGeneratorType, GeneratorType
from typing import Any, NamedTuple

from littlehorse._text.class_names import cached_by_class
from littlehorse._values.classes import is_installed, is_row_class
from littlehorse._values.registry.encodings import encoding_of
from littlehorse._values.registry.hooks import orm

_RELEASING_METHODS = ("close", "aclose", "__exit__", "__aexit__", "dispose")


class Resource(NamedTuple):
    """What a program has put into a resource."""

    settings: object = None
    """What the code that creates the resource gives it, such as its headers."""

    contents: object = None
    """What only its use has put there, such as cookies or a position. It is false for an unused resource."""


def as_resource(value: object) -> Resource | None:
    """Returns what is in an object whose class shows that it is a resource; None for any other object."""
    read = _reader_of(type(value))
    return read and read(value)


def resource_around(value: object) -> Resource:
    """Returns what is in an object that has a resource among its parts, such as a store with a lock."""
    collections = {name: it for name, it in _public_attributes(value).items() if type(it) in (dict, list, set) and it}
    return Resource(_of_service(value).settings, collections)


def changes_of_row(row: object) -> list[object]:
    """Returns what a row of the ORM has that its database lacks. What its session loads or expires is no change."""
    mapped = vars(row)["_sa_instance_state"].mapper.attrs
    others = {name: value for name, value in vars(row).items() if name not in mapped and not name.startswith("_sa_")}
    return [orm().identity_of(row), orm().unsaved_values(row), others]


@cached_by_class
def _reader_of(kind: type) -> Callable[[Any], Resource | None] | None:
    bases = [each for each in kind.__mro__[:-1] if is_installed(each)]
    if is_row_class(kind):
        return _of_row
    for base in bases:
        if reader := _READERS.get(f"{base.__module__.partition('.')[0]}.{base.__name__}"):
            return reader
    if encoding_of(kind) is not None:
        return None
    members = {name for each in bases for name in vars(each)}
    if "__class__" in members:  # a proxy would create its object to answer any question
        return lambda _: Resource()
    if kind in (GeneratorType, AsyncGeneratorType):
        return _of_iterator
    if not members.isdisjoint(_RELEASING_METHODS):
        return _of_service
    return _of_iterator if issubclass(kind, Iterator) and is_installed(kind) else None


def _public_attributes(value: object) -> dict[str, object]:
    return {name: item for name, item in list(getattr(value, "__dict__", {}).items()) if not name.startswith("_")}


def _of_service(value: object) -> Resource:
    """Its public texts are such settings as a key. A subclass of the program may have any data beside them."""
    is_own = not is_installed(type(value))
    return Resource({name: it for name, it in _public_attributes(value).items() if is_own or type(it) is str})


def _of_iterator(iterator: Any) -> Resource:
    """Python has no public access to what most iterators hold."""
    frame = getattr(iterator, "gi_frame", None) or getattr(iterator, "ag_frame", None)
    left = iterator.__length_hint__() if hasattr(type(iterator), "__length_hint__") else None
    text = repr(iterator) if type(iterator).__module__ == "itertools" else ""
    return Resource(contents=[frame and frame.f_lasti, left, text, gc.get_referents(iterator)])


def _of_queue(queue: Any) -> Resource:
    """A queue may serve as a pool."""
    items = list(vars(queue).get("queue", vars(queue).get("_queue", ())))
    return Resource(contents=[item for item in items if _reader_of(type(item)) is None])


def _of_file(file: Any) -> Resource:
    """What is written to a file with a name outlives the process, but how far it was read does not."""
    is_temporary = type(file).__module__ == "tempfile" or isinstance(getattr(file, "name", ""), int)
    if file.closed or not file.seekable() or (file.writable() and not is_temporary):
        return Resource()
    storage = getattr(file, "_file", file)  # a spooled file would move to the disk for `fileno`
    storage = getattr(storage, "buffer", storage)
    size = (
        len(storage.getvalue())
        if isinstance(storage, io.BytesIO)
        else is_temporary and os.fstat(storage.fileno()).st_size
    )
    try:
        return Resource(contents=[size, file.tell()])
    except OSError:  # a text file hides its position during an iteration
        return Resource(contents=[size, None, storage.tell()])


def _of_database(connection: Any) -> Resource:
    """An open transaction ends with the process, and so do the rows of a database in memory."""
    sqlite3 = sys.modules["sqlite3"]
    try:
        if not connection.total_changes or connection.in_transaction:
            return Resource(contents=connection.total_changes)
        with closing(sqlite3.Cursor(connection)) as cursor:  # it has none of the connection's row factory
            _, _, file = cursor.execute("pragma database_list").fetchall()[0]
        return Resource(contents=0 if file else connection.total_changes)
    except sqlite3.Error:  # it is closed, locked, or usable only in the thread that has opened it
        return Resource(contents=0)


def _of_http_client(client: Any) -> Resource:
    cookies = [(it.domain, it.path, it.name, it.value) for it in list(getattr(client.cookies, "jar", client.cookies))]
    auth = client.auth  # an object may renew its token by itself
    texts = [str(getattr(client, name, "")) for name in ("params", "base_url")]
    credentials = auth if isinstance(auth, tuple) else (type(auth), getattr(auth, "_auth_header", None))
    return Resource([dict(client.headers), credentials, texts, _of_service(client).settings], cookies)


def _of_session(session: Any) -> Resource:
    """The session has no public list of the rows that its open transaction has written."""
    transaction = session.get_transaction()
    flushed = [len(getattr(transaction, name, ())) for name in ("_new", "_dirty", "_deleted")]
    counts = [len(session.new), sum(map(session.is_modified, session.dirty)), len(session.deleted), *flushed]
    return Resource(contents=counts if any(counts) else None)


def _of_row(row: object) -> Resource | None:
    """A copy of a row would not belong to its session."""
    return None if vars(row)["_sa_instance_state"].session is None else Resource(contents=changes_of_row(row))


_READERS: dict[str, Callable[[Any], Resource]] = {
    **dict.fromkeys(("httpx.BaseClient", "httpx2.BaseClient", "requests.Session"), _of_http_client),
    **dict.fromkeys(("_io.TextIOWrapper", "_io.BufferedReader", "_io.BufferedRandom"), _of_file),
    **dict.fromkeys(("tempfile.SpooledTemporaryFile", "tempfile._TemporaryFileWrapper"), _of_file),
    **dict.fromkeys(("queue.Queue", "asyncio.Queue"), _of_queue),
    "_queue.SimpleQueue": lambda queue: Resource(contents=queue.qsize()),
    "sqlite3.Connection": _of_database,
    "aiohttp.ClientSession": lambda it: Resource(dict(it.headers), [(each.key, each.value) for each in it.cookie_jar]),
    "sqlalchemy.Session": _of_session,
    "sqlalchemy.AsyncSession": lambda session: _of_session(session.sync_session),
    "django.QuerySet": lambda query: Resource(contents=[vars(query).get("_result_cache")]),
}
"""By the package and the name of a class."""
