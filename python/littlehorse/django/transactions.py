"""Writes starts and events in Django's transactions, and sends them after the commit."""

from __future__ import annotations

import functools
import sys
from collections.abc import Collection, Sequence
from typing import Any
from weakref import WeakKeyDictionary

from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, router

from littlehorse._connection import redirection
from littlehorse.django.conf import project_settings
from littlehorse.outbox import OutboxWriter
from littlehorse.outbox.delivery import LEASE_MS, Delivery, Row
from littlehorse.outbox.message import Message

_written_streams: WeakKeyDictionary[Any, list[str]] = WeakKeyDictionary()
"""The streams to which each connection has written since its last commit. Some may have been rolled back."""

is_sent_by_test = False
"""Whether `littlehorse.django.testing` decides when rows are sent."""


class DjangoOutbox(OutboxWriter):
    """Starts runs and sends events as part of the present transaction, or at once if there is none."""

    def __init__(self, alias: str | None = None) -> None:
        super().__init__(self._insert)
        self._alias = alias

    def using(self, alias: str) -> DjangoOutbox:
        """Returns the outbox of another database. Raises ImproperlyConfigured unless workers send its rows."""
        if alias not in outbox_databases():
            raise ImproperlyConfigured(f'Add {alias!r} to LITTLEHORSE["OUTBOX_DATABASES"], so that workers read it')
        return DjangoOutbox(alias)

    def _insert(self, message: Message) -> None:
        alias = self._alias or outbox_databases()[0]
        due_ms = message.created_ms + LEASE_MS
        rows_in(alias).create(stream=message.stream, title=message.title, message=message.encode(), due_ms=due_ms)
        connection = connections[alias]
        # With manual transactions, Django does not report the commit, and workers send the row.
        if _may_send() and (connection.in_atomic_block or connection.get_autocommit()):
            _written_streams.setdefault(connection, []).append(message.stream)
            connection.on_commit(functools.partial(_send_written, alias))


outbox = DjangoOutbox()
"""The outbox of the default database."""


def outbox_databases() -> Sequence[str]:
    """Returns the aliases of the databases that have an outbox. The first one is the default."""
    return project_settings().outbox_databases or [router.db_for_write(_model())]


def rows_in(alias: str) -> Any:
    """Returns the QuerySet of all rows in a database."""
    return _model().objects.using(alias)


def _model() -> Any:
    """Returns the model late, so that the modules of other models can import this one."""
    if not apps.is_installed("littlehorse.django"):
        raise ImproperlyConfigured('Add "littlehorse.django" to INSTALLED_APPS, and run `manage.py migrate`')
    return apps.get_model("littlehorse", "OutboxRow")


@functools.cache
def delivery() -> Delivery:
    """Returns the connections of this process to the server."""
    return Delivery()


def _may_send() -> bool:
    """Returns False in a test without a test server, whose rows must not reach the server of the settings."""
    test_state = getattr(sys.modules.get("django.test.utils"), "_TestState", None)
    is_test = hasattr(test_state, "saved_data")  # set by `setup_test_environment`, which all test runners call
    return not is_sent_by_test and (not is_test or redirection.current is not None)


def _send_written(alias: str) -> None:
    """Sends the rows of a whole transaction together, so its further callbacks find nothing to do."""
    if streams := _written_streams.pop(connections[alias], None):
        delivery().send_committed(DjangoTable(alias), streams)


class DjangoTable:
    """See `littlehorse.outbox.delivery.Table`."""

    def __init__(self, alias: str) -> None:
        self._rows = rows_in(alias)

    def claim(self, now_ms: int, until_ms: int, limit: int) -> dict[int, str]:
        due = self._rows.filter(due_ms__lte=now_ms)
        streams = dict(due.order_by("id").values_list("id", "stream")[:limit])
        has_claimed = streams and due.filter(id__in=list(streams)).update(due_ms=until_ms)
        return streams if has_claimed else {}

    def read(self, streams: Collection[str], after_id: int, limit: int) -> Sequence[Row]:
        found = self._rows.filter(id__gt=after_id, stream__in=list(streams))
        return [Row(*columns) for columns in found.order_by("id").values_list(*Row._fields)[:limit]]

    def delete(self, ids: Collection[int]) -> None:
        self._rows.filter(id__in=list(ids)).delete()

    def keep_refused(self, id: int, refusals: int, error: str, due_ms: int) -> None:
        self._rows.filter(id=id).update(refusals=refusals, error=error, due_ms=due_ms)
