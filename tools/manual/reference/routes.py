"""Describes the HTTP API from the operations that its router and its OpenAPI document use."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._values.converter.json_schema import Schema
from littlehorse._web.api import openapi
from littlehorse._web.api.application import OPERATIONS
from littlehorse._web.api.operation import Operation
from littlehorse._web.api.response_schemas import COMPONENTS
from tools.manual.reference.page import FOLDER, Page, escape, table

_INTRODUCTION = """\
[The HTTP API](../../connect/http-api.md) explains authentication, keys and webhooks. `/v1/openapi.json` of a
running server describes the same routes, with the inputs, events and results of your own workflows."""


def page() -> Page:
    """Returns the page."""
    blocks = [_INTRODUCTION, *(block for operation in OPERATIONS for block in _operation(operation)), "## Objects"]
    for name, schema in COMPONENTS.items():
        blocks += [f"### {name}", _fields("Field", schema)]
    errors = ([str(status), escape(text)] for status, text in openapi.PROBLEMS.items())
    blocks += ["## Errors", "The body of an error is a [Problem](#problem).", table(["Status", "Meaning"], errors)]
    return Page(f"{FOLDER}/http.md", "HTTP routes", "parameters, responses and errors", blocks)


def _operation(operation: Operation) -> Iterator[str]:
    yield f"## `{operation.method} /v1{operation.path}`"
    yield f"{escape(operation.summary)}."
    parameters = openapi.parameters_of(operation, operation.path)
    rows = ([f"`{each['name']}`", each["in"], _type(each["schema"]), _meaning(each["schema"])] for each in parameters)
    yield table(["Parameter", "In", "Type", "Meaning"], rows)
    if operation.body is not None:
        yield _fields("Field of the body", operation.body) or "The body is JSON."
    if operation.typed is not None:
        yield "The types of inputs, results and events depend on the workflow. A run is returned as a [Run](#run)."
    for status, (description, schema) in operation.responses.items():
        yield f"**{status}**: {escape(description)}" + (f" ({_type(schema)})" if schema and "$ref" in schema else "")
        yield _fields("Field", schema or {})


def _fields(heading: str, schema: Schema) -> str:
    return table([heading, "Type", "Meaning"], _rows(schema, ""))


def _rows(schema: Schema, prefix: str) -> Iterator[list[str]]:
    for name, field in schema.get("properties", {}).items():
        optional = "" if name in schema.get("required", ()) else ", optional"
        yield [f"`{prefix}{name}`", _type(field) + optional, _meaning(field)]
        yield from _rows(field, f"{prefix}{name}.")
        yield from _rows(field.get("items", {}), f"{prefix}{name}[].")


def _type(schema: Schema) -> str:
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](#{name.lower()})"
    if "enum" in schema:
        return ", ".join(f"`{value}`" for value in schema["enum"])
    if "anyOf" in schema:
        return " or ".join(map(_type, schema["anyOf"]))
    if "items" in schema:
        return f"array of {_type(schema['items'])}"
    return escape(str(schema.get("format") or schema.get("type", "any")))


def _meaning(schema: Schema) -> str:
    bounds = ", ".join(f"{word} {schema[word]}" for word in ("minimum", "maximum", "default") if word in schema)
    return escape(f"{schema.get('description', '')} {f'({bounds})' if bounds else ''}")
