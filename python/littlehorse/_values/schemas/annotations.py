"""Recovers the annotation from which a JSON Schema was made."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

Schema = Mapping[str, Any]

_BY_FORMAT = {
    "byte": "bytes",
    "date": "date",
    "date-time": "datetime",
    "decimal": "Decimal",
    "time-of-day": "time",
    "day-duration": "timedelta",
    "uuid": "UUID",
}
_BY_TYPE = {"string": "str", "integer": "int", "number": "float", "boolean": "bool", "null": "None"}


def annotation_text(schema: Schema, root: Schema | None = None) -> str:
    """Returns the annotation from which a schema was made, such as `list[Order] | None`. `root` has its definitions."""
    root = root or schema
    match schema:
        case {"$ref": str(reference)}:
            name = reference.rpartition("/")[2]
            return str(root.get("$defs", {}).get(name, {}).get("title", name))
        case {"anyOf": members}:
            return " | ".join(dict.fromkeys(annotation_text(member, root) for member in members))
        case {"enum": choices}:
            return f"Literal[{', '.join(map(repr, choices))}]"
        case {"type": "array", "prefixItems": items}:
            return f"tuple[{', '.join(annotation_text(item, root) for item in items)}]"
        case {"type": "array"}:
            container = "set" if schema.get("uniqueItems") else "list"
            return f"{container}[{annotation_text(schema.get('items', {}), root)}]"
        case {"properties": _}:
            return str(schema.get("title", "dict"))
        case {"type": "object"}:
            keys = annotation_text(schema.get("propertyNames", {"type": "string"}), root)
            return f"dict[{keys}, {annotation_text(schema.get('additionalProperties') or {}, root)}]"
    return _BY_FORMAT.get(schema.get("format", "")) or _BY_TYPE.get(str(schema.get("type")), "Any")
