"""Turns annotations into the JSON Schemas that the server stores and checks values against (decision 057).

A schema describes the form that the converter gives a value inside JSON, and has its own `$defs`. `builder.py` walks
the annotations, and `constraints.py` reads their bounds. `converter/json_schema.py` lists the keywords that are ours.
`defaults.py` decides which defaults a schema may have if it `is_stored`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from inspect import Parameter, Signature
from typing import Any, get_args

from littlehorse._values.converter.json_schema import AS_SENT, WRAPPED, Schema, text_schema
from littlehorse._values.converter.reflection import members_of
from littlehorse._values.notes.annotations import full_codec_for, is_passable
from littlehorse._values.passing.sending import is_wrapped
from littlehorse._values.passing.unions import unions_in
from littlehorse._values.schemas.builder import SchemaBuilder
from littlehorse.lh_struct import fields_of, get_struct_def_name, is_lh_struct

NameOf = Callable[[Parameter], str]


def schema_of(annotation: object, has_defaults: bool = True, is_stored: bool = False) -> Schema:
    """Returns the schema of an annotation; an empty one if it accepts any value."""
    builder = SchemaBuilder(has_defaults, is_stored)
    return builder.complete(builder.schema(annotation))


def any_schema(annotations: Iterable[object], field: str | None = None, is_stored: bool = False) -> Schema:
    """Returns the schema of a value that is read by any one of these annotations.

    With `field`, the result describes an object that has the value under that name.
    """
    builder, members = SchemaBuilder(is_stored=is_stored), list[Schema]()
    for annotation in annotations:
        if (schema := builder.schema(annotation)) not in members:
            members.append(schema)
    if {} in members:
        return {}
    schema = members[0] if len(members) == 1 else {"anyOf": members}
    if field is not None:
        schema = {"type": "object", "properties": {field: schema}, "required": [field]}
    return builder.complete(schema | ({AS_SENT: True} if len(members) > 1 else {}))


def record_schema_of(cls: object, is_stored: bool = False) -> Schema:
    """Returns the schema of a form with its properties at the top. Its `bytes` are always base64 (06/E-5739)."""
    builder = SchemaBuilder(is_stored=is_stored, text_bytes=text_schema("byte"))
    schema = builder.complete(builder.schema(cls))
    return {**resolved(schema, schema), "$defs": schema["$defs"]} if "$ref" in schema else schema


def parameters_schema(
    parameters: Iterable[Parameter],
    name_of: NameOf = lambda each: each.name,
    has_defaults: bool = True,
    is_stored: bool = False,
) -> Schema:
    """Returns the schema of an object with one property for each parameter, in their order."""
    builder, properties, required = SchemaBuilder(has_defaults, is_stored), {}, []
    for each in parameters:
        properties[name_of(each)] = builder.field(each.annotation, each.default) | _wrapping(each.annotation)
        required += [name_of(each)] if each.default is each.empty else []
    return builder.complete({"type": "object", "properties": properties, "required": required})


def definitions_with_defaults(parameters: Iterable[Parameter]) -> dict[str, Schema]:
    """Returns the `$defs` of `parameters_schema`, with those defaults of fields that their JSON restores exactly."""
    builder = SchemaBuilder(is_stored=True)
    for each in parameters:
        builder.field(each.annotation, each.default)
    definitions: dict[str, Schema] = builder.complete({}).get("$defs", {})
    return definitions


def is_default_left_to_reader(cls: object, name: str) -> bool:
    """Returns whether the default of a record's field has JSON, which the stored schema lacks (03/E-1242)."""
    schemas = schema_of(cls), schema_of(cls, is_stored=True)
    own, stored = (resolved(schema, schema).get("properties", {}).get(name, {}) for schema in schemas)
    return "default" in own and "default" not in stored


def function_schemas(
    signature: Signature, name_of: NameOf = lambda each: each.name, has_defaults: bool = True
) -> dict[str, Any]:
    """Returns the schemas of the `inputs` and of the `result` of a task or a workflow, to be stored."""
    result = signature.return_annotation
    return {
        "inputs": parameters_schema(signature.parameters.values(), name_of, has_defaults, is_stored=True),
        "result": schema_of(result, has_defaults, is_stored=True) | _wrapping(result),
    }


def attributes_of_structs(annotation: object) -> dict[str, dict[str, str]]:
    """Returns the attributes of the Structs inside the containers of a result, by StructDef and field (03/E-1761)."""
    found, pending = dict[str, dict[str, str]](), [annotation]
    is_container = any(get_args(each) for each in members_of(annotation))
    while pending and is_container:
        for cls in (it for members in unions_in(pending.pop()) for it in members):
            if isinstance(cls, type) and is_lh_struct(cls) and get_struct_def_name(cls) not in found:
                found[get_struct_def_name(cls)] = {each.name: each.python_name for each in fields_of(cls)}
                pending += (each.python_type for each in fields_of(cls))
    return found


def _wrapping(annotation: object) -> Schema:
    is_known = is_passable(annotation) and annotation is not Signature.empty
    return {WRAPPED: True} if is_known and is_wrapped(full_codec_for(annotation)) else {}


def resolved(schema: Schema, root: Schema) -> Schema:
    """Returns a part of the schema `root` with the keywords of the definition that it refers to, if any."""
    if "$ref" not in schema:
        return schema
    own = {keyword: value for keyword, value in schema.items() if keyword not in ("$ref", "$defs")}
    return {**root["$defs"][schema["$ref"].removeprefix("#/$defs/")], **own}
