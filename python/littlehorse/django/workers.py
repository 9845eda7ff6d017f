"""Gives workers what Django's request handlers do for views, and lets them send the outbox."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from typing import Any

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import close_old_connections, connections
from django.db.backends.signals import connection_created
from django.dispatch import receiver
from django.utils.module_loading import import_string

from littlehorse.django.conf import project_settings
from littlehorse.django.transactions import DjangoTable, delivery, outbox_databases
from littlehorse.outbox.delivery import relaying
from littlehorse.worker import TaskInfo, Workers
from littlehorse.worker.calling.hooks import Hook

_opened_connections: ContextVar[list[Any]] = ContextVar("opened_connections")
"""The connections that the queries of the present `async` task have opened."""


def hooks() -> list[Hook]:
    """Returns the hooks that manage database connections, followed by those of the project."""
    return [fresh_connections, own_connections, *project_hooks()]


def project_hooks() -> list[Hook]:
    """Returns the hooks that the settings name."""
    return [import_string(path) for path in project_settings().hooks]


@contextlib.contextmanager
def fresh_connections(task: TaskInfo) -> Iterator[None]:
    """Closes the connections of a thread that are broken or older than CONN_MAX_AGE, before and after a task."""
    close_old_connections()
    for connection in connections.all(initialized_only=True):
        # Otherwise a restart of the database would fail one later task in each idle thread (09/E-3259).
        connection.health_check_enabled = True
    try:
        yield
    finally:
        close_old_connections()


@contextlib.asynccontextmanager
async def own_connections(task: TaskInfo) -> AsyncIterator[None]:
    """Runs the queries of an `async` task in a thread of its own, and closes their connections at its end."""
    opened: list[Any] = []
    token = _opened_connections.set(opened)
    try:
        async with ThreadSensitiveContext():
            try:
                yield
            finally:
                if opened:  # otherwise the task has no thread, and this would start one
                    await sync_to_async(connections.close_all)()
    finally:
        _opened_connections.reset(token)


@receiver(connection_created)
def _on_connection_created(connection: Any, **_: Any) -> None:
    _opened_connections.get([]).append(connection)


@contextlib.asynccontextmanager
async def lifespan(workers: Workers) -> AsyncIterator[Any]:
    """Sends the rows that are left in the outbox while the workers run, and enters the lifespan of the project."""
    async with contextlib.AsyncExitStack() as stack:
        for alias in outbox_databases():
            await stack.enter_async_context(_relay(alias))
        yield await stack.enter_async_context(project_lifespan(workers))


@contextlib.asynccontextmanager
async def project_lifespan(workers: Workers) -> AsyncIterator[Any]:
    """Enters the lifespan that the settings name, if any."""
    path = project_settings().lifespan
    manager = contextlib.nullcontext() if path is None else import_string(path)(workers)
    if isinstance(manager, contextlib.AbstractAsyncContextManager):
        async with manager as resources:
            yield resources
    else:
        with manager as resources:
            yield resources


@contextlib.asynccontextmanager
async def _relay(alias: str) -> AsyncIterator[None]:
    with ThreadPoolExecutor(1, "outbox") as thread:
        in_thread = functools.partial(asyncio.get_running_loop().run_in_executor, thread)
        try:
            async with relaying(functools.partial(in_thread, _send_due, alias)):
                yield
        finally:
            await in_thread(connections.close_all)


def _send_due(alias: str) -> bool:
    """Sends the rows that are due. Its connection ignores CONN_MAX_AGE, because it is used every second."""
    try:
        return delivery().send_due(DjangoTable(alias))
    except Exception:
        connections[alias].close()
        raise
