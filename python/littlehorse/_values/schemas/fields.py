"""Follows the path of a field, such as `order.lines.price`, through a schema. A list stands for its items."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.schemas.comparison import members_of

_LISTS_MAX = 8
"""Number of nested lists that are examined. A type may be a list of itself."""


def field_schemas(records: Iterable[Schema], key: str, root: Schema) -> list[Schema]:
    """Returns the alternatives that the field `key` has in any of the `records`; none if no record has that field."""
    fields = (_field_of(record, key) for record in records)
    return [member for field in fields if field is not None for member in without_lists(field, root)]


def without_lists(schema: Schema, root: Schema, depth: int = _LISTS_MAX) -> Iterator[Schema]:
    """Yields the alternatives of a schema, with those of the items in place of a list."""
    for member in members_of(schema, root):
        if member.get("type") == "array" and depth:
            yield from without_lists(member.get("items") or {}, root, depth - 1)
        else:
            yield member


def _field_of(schema: Schema, key: str) -> Schema | None:
    """Returns the schema of a field of a record, of the values of a dict, or of any value; None for other types."""
    if "properties" in schema:
        return schema["properties"].get(key)  # type: ignore[no-any-return]
    if schema.get("type", "object") != "object" or "const" in schema:
        return None
    values = schema.get("additionalProperties")
    return values if isinstance(values, dict) else {}
