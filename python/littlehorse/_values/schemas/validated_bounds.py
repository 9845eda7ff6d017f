"""Finds the bounds of a model's fields that a finished instance need not keep (03/E-7600).

In `Annotated[int, Field(le=10), AfterValidator(to_cents)]`, the bound applies to the input. The server must check it at
an entrance, but not in the object that one step passes to the next.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from littlehorse._values.classes import is_pydantic_model, validated_fields
from littlehorse._values.converter.json_schema import BOUNDS, FORMAT_BOUNDS, Schema
from littlehorse._values.converter.records import ObjectCodec
from littlehorse._values.notes.annotations import codecs_in, full_codec_for, is_passable
from littlehorse._values.passing.conditions import has_validators
from littlehorse._values.schemas import schema_of

_BOUNDS = frozenset((
    "minimum", "exclusiveMinimum", "maximum", "exclusiveMaximum", "multipleOf", "minLength", "maxLength",
    "minProperties", "maxProperties", BOUNDS, FORMAT_BOUNDS,
))  # fmt: skip


def _validated_names(model: Any) -> Iterator[str]:
    """Yields the keys of the fields that have validators of their own."""
    named = {name for it in model.__pydantic_decorators__.field_validators.values() for name in it.info.fields}
    for name, field in validated_fields(model).items():
        if named & {name, "*"} or has_validators(field.info.rebuild_annotation()):
            yield from (name, field.info.serialization_alias or name)


def _unbounded(schema: Schema) -> Schema:
    dropped = _BOUNDS | (set() if "format" in schema else {"pattern"})
    dropped |= set() if "prefixItems" in schema else {"minItems", "maxItems"}
    kept = {keyword: it for keyword, it in schema.items() if keyword not in dropped}
    for keyword in ("items", "additionalProperties"):
        kept |= {keyword: _unbounded(kept[keyword])} if isinstance(kept.get(keyword), dict) else {}
    return kept | {it: list(map(_unbounded, kept[it])) for it in ("anyOf", "prefixItems") if it in kept}


def without_validated_bounds(schema: Schema, annotation: object) -> Schema:
    """Returns the schema of an annotation for finished objects."""
    if "$defs" not in schema or not is_passable(annotation):
        return schema
    kinds = (codec.kind for codec in codecs_in(full_codec_for(annotation)) if isinstance(codec, ObjectCodec))
    validated = {(cls.__name__, name) for cls in filter(is_pydantic_model, kinds) for name in _validated_names(cls)}

    def finished(record: Schema) -> Schema:
        fields = record.get("properties", {})
        changed = {name: _unbounded(it) for name, it in fields.items() if (record.get("title"), name) in validated}
        return record | {"properties": fields | changed} if changed else record

    return schema | {"$defs": {name: finished(it) for name, it in schema["$defs"].items()}}


def has_validated_bounds(annotation: object) -> bool:
    """Returns whether a finished object may break a bound in the schema of its annotation."""
    schema = schema_of(annotation, has_defaults=False)
    return without_validated_bounds(schema, annotation) != schema
