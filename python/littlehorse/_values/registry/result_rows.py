"""Defines what the result rows of queries arrive as."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Self

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding


class ResultRow(tuple[Any, ...]):
    """A tuple that also has its columns by name, as the rows of SQLAlchemy and sqlite3 have."""

    _fields: tuple[str, ...]

    def __new__(cls, values: Iterable[Any], names: Iterable[str] = ()) -> Self:
        """Returns a row with the names of its columns."""
        row = super().__new__(cls, values)
        row._fields = tuple(names)
        return row

    def _asdict(self) -> dict[str, Any]:
        return dict(zip(self._fields, self, strict=False))

    _mapping = property(_asdict)

    def keys(self) -> list[str]:
        """Returns the names of the columns."""
        return list(self._fields)

    def __getattribute__(self, name: str) -> Any:
        names = super().__getattribute__("_fields")  # a column may be called `count`
        return self[names.index(name)] if name in names and name[:1] != "_" else super().__getattribute__(name)

    def __getitem__(self, key: Any) -> Any:
        return self._asdict()[key] if isinstance(key, str) else super().__getitem__(key)


add_encoding(TypeEncoding("littlehorse.row", ResultRow, list, ResultRow, list, ResultRow.keys, is_working_object=True))
