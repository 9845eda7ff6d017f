"""`manage.py lh_outbox`: shows the starts and events that have not been sent, and sends or discards them."""

from __future__ import annotations

import argparse
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from littlehorse.client import ClientError
from littlehorse.django.transactions import DjangoTable, delivery, outbox_databases, rows_in

_LISTED_MAX = 100
"""Refused rows that are printed. A missing deployment may have left thousands, all with the same error."""


class Command(BaseCommand):
    help = "Counts the rows of the outbox, and lists those that the server has refused. Exits with 1 if there are any."
    requires_system_checks = ()

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--send", action="store_true", help="first send all rows now, including refused ones")
        parser.add_argument("--discard", nargs="+", type=int, metavar="ID", help="first delete these rows unsent")
        parser.add_argument("--database", help="only this database")

    def handle(self, *arguments: Any, send: bool, discard: list[int] | None, database: str | None, **_: Any) -> None:
        aliases = outbox_databases()
        if database is not None:
            if database not in aliases:
                raise CommandError(f"{database} has no outbox; choose from {', '.join(aliases)}")
            aliases = [database]
        if discard:
            if len(aliases) > 1:
                raise CommandError("Each database counts its own ids: add --database")
            self._discard(aliases[0], set(discard))
        refused = 0
        for alias in aliases:
            if send:
                self._send(alias)
            refused += self._report(alias)
        if refused:
            raise CommandError(f"Refused rows: {refused}. Remove the cause and add --send, or use --discard ID.")

    def _discard(self, alias: str, ids: set[int]) -> None:
        rows = rows_in(alias).filter(id__in=ids)
        if missing := ids - set(rows.values_list("id", flat=True)):
            raise CommandError(f"There is no row {min(missing)}, so none was discarded")
        rows.delete()

    def _send(self, alias: str) -> None:
        rows_in(alias).update(due_ms=0)
        try:
            while delivery().send_due(DjangoTable(alias), due_ms=0):
                pass
        except ClientError as error:
            raise CommandError(error.message) from error

    def _report(self, alias: str) -> int:
        """Prints the state of an outbox, and returns the number of its refused rows."""
        refused = rows_in(alias).filter(refusals__gt=0)
        count = int(refused.count())
        self.stdout.write(f"{alias}: {rows_in(alias).filter(refusals=0).count()} waiting, {count} refused")
        for id, title, error in refused.order_by("id").values_list("id", "title", "error")[:_LISTED_MAX]:
            printable = "".join(character if character.isprintable() else " " for character in error)
            self.stdout.write(f"{id:>8}  {title}\n          {printable}")
        return count
