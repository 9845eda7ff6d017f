"""Names the values that a new version reads in another way than the deployed one, despite the same annotations."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from littlehorse._values.converter.json_schema import Schema, may_lack_zone
from littlehorse._values.schemas.files import has_files


def changed_encodings(name: str, deployed: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[str]:
    """Yields a note for the files in the schemas of a workflow or a task that were text until now."""
    known_files = dict(_bytes_fields(deployed))
    yield from _new_files(
        name, {field for field, is_file in _bytes_fields(new) if is_file and known_files.get(field) is False}
    )


def changed_rules(name: str, new: Mapping[str, Any]) -> Iterator[str]:
    """Yields notes for the times and unknown fields of a workflow whose latest version has the rules of 0.4.0."""
    inputs = list(_values_in({"": new.get("inputs", {})}))
    classes_of_forms = {name: {"$defs": form.get("$defs", {})} for name, form in new.get("forms", {}).items()}
    typed = [*inputs, *_values_in(new.get("events", {})), *_values_in(classes_of_forms)]
    if times := sorted({value.name for value in typed if may_lack_zone(value.schema)}):
        yield (
            f"In {name}, a time without a zone in {', '.join(times)} now arrives without one, also from the dashboard "
            "and in an event. To get a zone, annotate it as AwareDatetime"
        )
    if any(schema.get("$defs") for schema in (new.get("inputs", {}), *new.get("events", {}).values())):
        yield (
            f"In {name}, an unknown field is now refused if it looks like a typo of an omitted one, or if a start by "
            "name has it in a class of the same name. Until now, it was only reported"
        )


class _SingleValue(NamedTuple):
    """A value without parts, with the name of the parameter, event or field that has it."""

    name: str
    schema: Schema


def _values_in(roots: Mapping[str, Schema]) -> Iterator[_SingleValue]:
    for name, root in roots.items():
        yield from _single_values(name, root)
        for cls, definition in root.get("$defs", {}).items():
            yield from _single_values(cls, definition)


def _single_values(name: str, schema: Schema) -> Iterator[_SingleValue]:
    for field, part in schema.get("properties", {}).items():
        yield from _single_values(f"{name}.{field}" if name else field, part)
    items = (schema.get(keyword) for keyword in ("items", "additionalProperties"))
    for part in (*schema.get("anyOf", ()), *schema.get("prefixItems", ()), *filter(None, items)):
        yield from _single_values(name, part)
    yield _SingleValue(name, schema)


def changed_deps(name: str, deployed: Schema, new: Schema) -> Iterator[str]:
    """Yields a note for the files in the inputs of an agent whose deployed version has no schema (11/E-6611)."""
    if not deployed:
        yield from _new_files(name, {field for field, is_file in _bytes_fields(new) if is_file})


def _new_files(name: str, fields: set[str]) -> Iterator[str]:
    if fields:
        yield (
            f"In {name}, the bytes of {', '.join(sorted(fields))} become base64 outside Python. If other programs send "
            'or read them as text, set val_json_bytes="utf8" in the configuration of the model'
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
