"""Names the values that a new version reads in another way than the deployed one, although its code is the same."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse.values.converter.json_schema import FORMAT_BOUNDS, Schema
from littlehorse.values.readers.schema_values import members_of
from littlehorse.values.schemas._files import has_files


def changed_encodings(name: str, deployed: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[str]:
    """Yields a note for the files and for each time of a workflow or a task. The arguments are its stored schemas."""
    known_files = dict(_bytes_fields(deployed))
    files = sorted({field for field, is_file in _bytes_fields(new) if is_file and known_files.get(field) is False})
    if files:
        yield (
            f"In {name}, the bytes of {', '.join(files)} become base64 outside Python. If other programs send or read "
            'them as text, set val_json_bytes="utf8" in the configuration of the model'
        )
    for event, schema in new.get("events", {}).items():
        if _zone_demands(deployed.get("events", {}).get(event, {})) == {True} and _zone_demands(schema) == {None}:
            yield (
                f"In {name}, a time without a zone in the event {event} now arrives without one, as in a start. To "
                "demand a zone, annotate it as AwareDatetime"
            )


def _bytes_fields(schemas: object) -> Iterator[tuple[str, bool]]:
    """Yields each field of a class in some schemas, and whether it has files."""
    if not isinstance(schemas, dict):
        return
    for key, part in schemas.items():
        if key == "$defs":
            for cls, definition in part.items():
                for field, schema in definition.get("properties", {"root": definition}).items():
                    yield f"{cls}.{field}", has_files(schema)
        elif key != "forms":  # their files have always been base64
            yield from _bytes_fields(part)


def _zone_demands(schema: Schema) -> set[bool | None]:
    times = (member for member in members_of(schema, schema) if member.get("format") == "date-time")
    return {time.get(FORMAT_BOUNDS, {}).get("hasZone") for time in times}
