"""Numbers the ORM rows in a value, and builds the table that describes them in its notes (03/E-2213).

The JSON of a value has only the columns of the rows that the value itself contains. But a row also has an identity,
unsaved changes, and relationships with further rows. These are stored in one table in the note of the whole value, and
the note of each row has its number in that table. Relationships name rows by these numbers, so they may form cycles,
and a row that occurs twice arrives as one object.

While the arguments of a call are written, each row also gets a *ticket*: a number that is the same in all arguments,
and by which the task later reports that it has saved the row.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from littlehorse._values.notes.messages import Unpassable
from littlehorse._values.registry.hooks import orm

Table = list[dict[str, Any]]
"""One entry for each row. The ORM's integration defines the keys of an entry, apart from `ticket`."""

sent_tickets: ContextVar[RowNumbers | None] = ContextVar("sent_tickets", default=None)
received_tickets: ContextVar[dict[int, object] | None] = ContextVar("received_tickets", default=None)
"""The rows in all arguments of the call that is being written or read: see `passing/saved_rows.py`."""

written_rows: ContextVar[list[object] | None] = ContextVar("written_rows", default=None)
"""A list that collects the rows of the values that are being written."""


class UnpassableRow(Unpassable):
    """A related row cannot be passed. Sending the value without notes would hide that."""


class RowNumbers:
    """Numbers the rows of one value."""

    def __init__(self) -> None:
        self._rows: list[object] = []
        self._numbers: dict[int, int] = {}

    def __len__(self) -> int:
        return len(self._rows)

    def __iter__(self) -> Iterator[object]:
        return iter(self._rows)

    def number(self, row: object) -> int:
        """Returns the number of a row, and gives it one if necessary."""
        if id(row) not in self._numbers:
            self._numbers[id(row)] = len(self._rows)
            self._rows.append(row)
        return self._numbers[id(row)]

    def table(self) -> Table:
        """Returns the entries of the numbered rows, and of all rows that they refer to. Raises UnpassableRow."""
        count_in_json = len(self._rows)
        table = []
        for number, row in enumerate(self._rows):  # the list grows as related rows get their numbers
            entry = dict(orm().entry_of(row, self.number, number < count_in_json))
            if (tickets := sent_tickets.get()) is not None:
                entry["ticket"] = tickets.number(row)
            table.append(entry)
        if (written := written_rows.get()) is not None:
            written.extend(self._rows)
        return table


def earlier_rows(table: Table) -> dict[int, object]:
    """Returns the rows of a table that an earlier argument of the same task has, by their numbers."""
    known = received_tickets.get() or {}
    return {number: known[entry["ticket"]] for number, entry in enumerate(table) if entry.get("ticket") in known}
