"""Converts JSON to values of the contract for a receiver with a stored schema, which the server checks them against.

The JSON comes from a person or an HTTP client, so there is no Python annotation, only the JSON Schema that the
receiver's version has stored. Most functions take a `schema` and its `root`, which has the `$defs` that it refers to.

The contract has no type for `Any` or for a union such as `int | str`. Such a value is stored inside a *wrapper*, the
object `{"value": ...}`.
"""

from __future__ import annotations

import base64
import math
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from littlehorse._text.definition_names import folded_name
from littlehorse._text.json_numbers import WrittenFloat, write_json
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import ALIASES, STREAMED, UNCHECKED, WRAPPED, Schema
from littlehorse._values.converter.json_values import require_supported
from littlehorse._values.converter.unions import WRAPPER
from littlehorse._values.files.name import BlobName, blob_named
from littlehorse._values.readers.json_text import TOO_DEEP, is_too_deep, read_json
from littlehorse.model import VariableType, VariableValue

_JSON_TYPES = {type(None): "null", bool: "boolean", int: "integer", float: "number", str: "string"}
_WRAPPER_START = re.compile(rf'\s*\{{\s*"{WRAPPER}"')
_NOT_FINITE_WORD = re.compile("nan|inf", re.IGNORECASE)
_PYTHON_CONSTANTS = {"True": True, "False": False, "None": None}
# The JSON types that each type of a form's field can hold. As in Python, an int includes bool, and a float both.
_FIELD_TYPES = {
    VariableType.BOOL: {"boolean"},
    VariableType.INT: {"boolean", "integer"},
    VariableType.DOUBLE: {"boolean", "integer", "number"},
}
_FIELD_WORDS = {VariableType.BOOL: "true or false", VariableType.INT: "a whole number", VariableType.DOUBLE: "a number"}


def members_of(schema: Schema, root: Schema) -> list[Schema]:
    """Returns the schemas that a part of `root` accepts, without references and unions."""
    if "$ref" in schema:
        return members_of(root["$defs"][schema["$ref"].removeprefix("#/$defs/")], root)
    return [it for each in schema["anyOf"] for it in members_of(each, root)] if "anyOf" in schema else [schema]


def json_types(schema: Schema, root: Schema) -> set[str]:
    """Returns the types of JSON that a part of `root` accepts; `any` stands for all."""
    found = set[str]()
    for member in members_of(schema, root):
        choices = {_JSON_TYPES.get(type(each), "any") for each in member.get("enum", ())}
        found |= choices or {member.get("type", "any")}
    return found


def is_text(schema: Schema, root: Schema) -> bool:
    """Returns whether all values except null are text."""
    return json_types(schema, root) <= {"string", "null"}


def allows_null(schema: Schema, root: Schema) -> bool:
    """Returns whether null is one of the values."""
    return bool(json_types(schema, root) & {"null", "any"})


def is_wrapper(content: object) -> bool:
    """Returns whether JSON data looks like the wrapper of a union's value."""
    return isinstance(content, dict) and content.keys() == {WRAPPER}


def unwrapped(content: Any) -> Any:
    """Returns the value inside a wrapper, and any other JSON data unchanged."""
    return content[WRAPPER] if is_wrapper(content) else content


def without_wrapper(content: Any, schema: Schema, root: Schema) -> Any:
    """Removes the wrapper if a user has written it around the value of a union (03/E-5301).

    An object `{"value": ...}` stays as it is if the schema accepts it as a value in its own right.
    """
    is_stored_form = schema.get(WRAPPED) and is_wrapper(content) and not _takes_object(content[WRAPPER], schema, root)
    return content[WRAPPER] if is_stored_form else content


def _takes_object(item: object, schema: Schema, root: Schema) -> bool:
    """Returns whether `{"value": item}` is itself a value of an annotation, as far as the types of JSON tell."""
    objects = [member for member in members_of(schema, root) if member.get("type") == "object"]
    complete = [member for member in objects if set(member.get("required", ())) <= {WRAPPER}]
    parts = [part for member in complete for part in parts_at(member, WRAPPER)]
    return "any" in json_types(schema, root) or any(_takes_type_of(item, part, root) for part in parts)


def _takes_type_of(content: object, schema: Schema, root: Schema) -> bool:
    accepted = json_types(schema, root)
    if "number" in accepted or any(member.get("format") == "decimal" for member in members_of(schema, root)):
        accepted |= {"integer", "number"}
    own = {**_JSON_TYPES, dict: "object", list: "array"}.get(type(content), "number")
    return own in accepted or "any" in accepted


def looks_wrapped(value: VariableValue) -> bool:
    """Like `is_wrapper`, for a value of the contract."""
    try:
        return bool(_WRAPPER_START.match(value.json_obj)) and is_wrapper(read_json(value.json_obj))
    except ValueError:  # the server does not validate JSON
        return False


def unambiguous_input(value: VariableValue, name: str, inputs: Schema) -> VariableValue:
    """Returns an input that was written without its annotation, in a form that its receiver cannot misread.

    The contract has no type for `Any` or a union, so such an input is stored as `{"value": ...}`. The server adds that
    object around a value, unless the value already looks like it. In that case, this function adds it.
    """
    schema = inputs.get("properties", {}).get(name, {})
    if not (schema.get(WRAPPED) and looks_wrapped(value)):
        return value
    if not _takes_object(read_json(value.json_obj)[WRAPPER], schema, inputs):
        return value
    wrapped = VariableValue()
    wrapped.CopyFrom(value)  # with its type notes
    wrapped.json_obj = f'{{"{WRAPPER}": {value.json_obj}}}'
    return wrapped


def sent_value(content: Any, schema: Schema, root: Schema) -> VariableValue:
    """Returns JSON data as the VariableValue of its own type, such as INT for a whole number.

    Raises ValueMismatch if the contract cannot store the data: a whole number beyond 64 bits, or a lone surrogate.
    """
    if content is None:
        return VariableValue()
    if schema.get(WRAPPED):
        content = {WRAPPER: content}
    elif type(content) in (int, WrittenFloat):
        members = [each for each in members_of(schema, root) if each.get("type") != "null"]
        # A number that is declared as a decimal is sent as text, because an INT or a DOUBLE could lose digits.
        if all(each.get("format") == "decimal" for each in members):
            content = write_json(content)
        # From 2**53 on, a DOUBLE cannot hold every whole number, but an INT can.
        elif isinstance(content, WrittenFloat) and 2**53 <= abs(content) <= 2**63 and content.exact % 1 == 0:
            content = int(content.exact)
    if isinstance(content, float) and not math.isfinite(content):
        return VariableValue(double=content)
    text = _supported_json(content)
    if isinstance(content, dict | list):
        return VariableValue(json_obj=text) if isinstance(content, dict) else VariableValue(json_arr=text)
    return VariableValue(**{"double" if isinstance(content, float) else type(content).__name__: content})


def _supported_json(content: object) -> str:
    try:
        require_supported(text := write_json(content))
    except ValueError:
        raise ValueMismatch("must have whole numbers of at most 64 bits, and no lone surrogate") from None
    return text


def means_null(text: str, schema: Schema, root: Schema) -> bool:
    """Returns whether a person has typed `null` where that is allowed, and cannot be meant as text (03/E-1554)."""
    members = members_of(schema, root)
    # The word "null" is a valid text if there is no format, and also valid base64, which is the format "byte".
    may_be_text = any(
        text in each.get("enum", ()) or (each.get("type") == "string" and each.get("format", "byte") == "byte")
        for each in members
    )
    return text == "null" and "null" in json_types(schema, root) and not may_be_text


def typed_content(text: str, schema: Schema, root: Schema) -> Any:
    """Parses what a person has typed: JSON, or text without its quotes where that is allowed. Raises ValueError.

    Where text is allowed beside other types, it becomes one of those only if nothing is lost: `007` stays a text.
    """
    if is_text(schema, root):
        return None if means_null(text, schema, root) else text
    if text in _PYTHON_CONSTANTS and "any" in json_types(schema, root):  # as a text, "False" would be true
        return _PYTHON_CONSTANTS[text]
    accepted = json_types(schema, root)
    accepted |= {*_JSON_TYPES.values(), "object", "array"} if "any" in accepted else set()
    takes_text = "string" in accepted
    opened = {"{": "object", "[": "array"}.get(text.lstrip()[:1])
    try:
        content = read_json(text)
    except ValueError:
        if opened in accepted or not takes_text:
            raise
        return text
    if not takes_text or isinstance(content, str):
        return content
    return content if (opened in accepted if opened else _is_exact(content, text, accepted)) else text


def _is_exact(content: object, text: str, accepted: set[str]) -> bool:
    """Returns whether a number, a boolean or null has an accepted type, and would be written as it was typed."""
    if isinstance(content, float):
        return "number" in accepted and repr(float(content)) == text.strip()
    if type(content) is int and not -(2**63) <= content < 2**63:
        return False
    kinds = {"integer", "number"} if type(content) is int else {_JSON_TYPES[type(content)]}
    return bool(kinds & accepted) and write_json(content) == text.strip()


def has_several_types(schema: Schema) -> bool:
    """Returns whether a variable allows several types, so that only its schema says how to read a value."""
    return bool(schema.get(WRAPPED)) or len(json_types(schema, schema) - {"null"}) > 1


def screened(content: Any, schemas: Sequence[Schema], root: Schema, drops_unknown: bool = False) -> Any:
    """Checks JSON from outside more strictly than the server does, and returns it. Raises ValueMismatch.

    The server tolerates some values for the sake of Python programs, but from a person they are probably mistakes. A
    field that no record at its position has may be a typo, so it is refused, or dropped with `drops_unknown`. A decimal
    must be finite. A whole number becomes a float where a float is declared, because JavaScript cannot write 2.0.
    """
    members = list({id(it): it for each in schemas for it in members_of(each, root)}.values())
    members = [each for each in members if each.get("type") != "null"]
    if any(each.get(UNCHECKED) for each in (*schemas, *members)) or any("type" not in each for each in members):
        return content
    # A larger number would overflow a float.
    if type(content) is int and abs(content) < 1e308 and {each["type"] for each in members} == {"number"}:
        return float(content)
    is_decimal = {each.get("format") for each in members} == {"decimal"}
    if is_decimal and type(content) is str and _NOT_FINITE_WORD.search(content):
        raise ValueMismatch("must be a finite decimal number")
    if is_decimal and type(content) is float and float(f"{content:.15g}") != content:  # its parser may have rounded it
        raise ValueMismatch("must be text if it has more than 15 digits")
    kind = "object" if type(content) is dict else "array" if type(content) is list else None
    if not (containers := [each for each in members if each["type"] == kind]):
        return content
    kept: dict[Any, Any] = {}
    for name, item in content.items() if kind == "object" else enumerate(content):
        parts = [part for each in containers for part in parts_at(each, name)]
        if not parts and drops_unknown and any(_is_misspelled(str(name), each, content) for each in containers):
            # A probable typo is kept, with a schema that allows anything, so that the server refuses it (03/E-1242).
            parts = [{}]
        if not (parts or drops_unknown):
            known = ", ".join(dict.fromkeys(it for each in containers for it in each["properties"])) or "none"
            raise ValueMismatch(f"has no field {str(name)[:100]!r}; it has: {known}")
        try:
            kept |= {name: screened(item, parts, root, drops_unknown)} if parts else {}
        except ValueMismatch as mismatch:
            raise mismatch.inside(name) from None
    return kept if kind == "object" else list(kept.values())


def with_decimal_texts(content: Any, schemas: Sequence[Schema], root: Schema) -> Any:
    """Returns JSON with each number as text that can only be a decimal, as the Python client writes it.

    The server does that where it checks a value (03/E-1242). Elsewhere it rounds the number to a DOUBLE (01/VAL-2).
    """
    members = list({id(it): it for each in schemas for it in members_of(each, root)}.values())
    members = [each for each in members if each.get("type") != "null"]
    if isinstance(content, WrittenFloat) and {each.get("format") for each in members} == {"decimal"}:
        return str(content.exact)
    kind = "object" if type(content) is dict else "array" if type(content) is list else None
    if kind is None or any("type" not in each for each in members):
        return content
    containers = [each for each in members if each["type"] == kind]
    exact = {
        name: with_decimal_texts(item, [part for each in containers for part in parts_at(each, name)], root)
        for name, item in (content.items() if kind == "object" else enumerate(content))
    }
    return exact if kind == "object" else list(exact.values())


def _is_misspelled(name: str, record: Schema, content: object) -> bool:
    """Returns whether a name differs from that of an omitted field only in case, `_` or `-`."""
    return folded_name(name) in map(folded_name, record["properties"].keys() - content)


def parts_at(container: Schema, name: str | int) -> list[Schema]:
    """Returns the schemas of what a container has at a position, under a name, or under an alias."""
    if isinstance(name, int):
        return container.get("prefixItems", [])[name : name + 1] or [container.get("items", {})]
    if "properties" not in container:
        return [container.get("additionalProperties", {})]
    if name in container["properties"]:
        return [container["properties"][name]]
    fields = container["properties"].values()
    # If an alias is a longer path, the name holds a container around the field, which may be anything.
    found: list[Schema] = [
        each if len(path) == 1 else {} for each in fields for path in each.get(ALIASES, ()) if path[0] == name
    ]
    return found or ([{}] if container.get("additionalProperties") == {} else [])


def with_converted_files(
    content: object,
    schemas: list[Schema],
    root: Schema,
    format: str,
    convert: Callable[[bytes], object],
    refuses_texts: bool = False,
    convert_blob: Callable[[BlobName], object] = str,
) -> Any:
    """Returns JSON in which `convert` has replaced the base64 of each text whose schemas have only this format.

    With `refuses_texts`, it raises ValueMismatch if such a text is no base64. `convert_blob` replaces the name of
    an uploaded file's blob.
    """
    members = [member for schema in schemas for member in members_of(schema, root)]

    def part(name: str | int, inner: object) -> object:
        inner_schemas = [schema for member in members for schema in parts_at(member, name)]
        return with_converted_files(inner, inner_schemas, root, format, convert, refuses_texts, convert_blob)

    if isinstance(content, dict):
        return {name: part(name, inner) for name, inner in content.items()}
    if isinstance(content, list):
        return [part(position, inner) for position, inner in enumerate(content)]
    formats = {member.get("format") for member in members if member.get("type") == "string"}
    if isinstance(content, str) and formats == {format}:
        if (blob := blob_named(content)) and any(member.get(STREAMED) for member in members):
            return convert_blob(blob)
        with suppress(ValueError):  # any other text, such as a mask, stays as it is
            return convert(base64.b64decode(content, altchars=b"-_", validate=True))
        if refuses_texts:
            raise ValueMismatch('has a file that must be base64, such as "aGVsbG8="')
    return content


def field_name(key: str, form: Schema) -> str:
    """Returns the name under which a form stores the field with this name or alias; an unknown key as it is."""
    fields = form["properties"]
    return key if key in fields else next((name for name, it in fields.items() if [key] in it.get(ALIASES, ())), key)


def by_field_name[T](answers: Mapping[str, T], form: Schema) -> dict[str, T]:
    """Returns answers or a prefill with each key replaced by its `field_name` (03/E-1354). Raises ValueMismatch."""
    named: dict[str, T] = {}
    for key, answer in answers.items():
        if (name := field_name(key, form)) in named:
            raise ValueMismatch("is given under two of its names", (name,))
        named[name] = answer
    return named


def field_type(schema: Schema, root: Schema) -> VariableType:
    """Returns the type of a field in a UserTaskDef. A field that is no scalar is a STR with JSON (03/E-1271)."""
    types = json_types(schema, root) - {"null"}
    return next((kind for kind, included in _FIELD_TYPES.items() if types and types <= included), VariableType.STR)


def answer_value(content: object, schema: Schema, root: Schema) -> VariableValue:
    """Returns JSON as the result of a field of a form. Raises ValueMismatch."""
    if content is None and allows_null(schema, root):
        return VariableValue()
    kind = field_type(schema, root)
    if kind == VariableType.STR and not is_text(schema, root):
        if is_too_deep([content]):  # the answer is a level too; the server would take deeper JSON for a text
            raise ValueMismatch(f"is {TOO_DEEP}")
        return VariableValue(str=_supported_json(content))
    if kind == VariableType.INT and isinstance(content, WrittenFloat) and content.exact == int(content.exact):
        content = int(content.exact)
    # A float for a STR field is meant as a decimal. Parsing its text gives a WrittenFloat, which `sent_value` turns
    # into text if the schema declares a decimal.
    is_decimal = type(content) is float and kind == VariableType.STR
    if kind == VariableType.DOUBLE and type(content) is int and abs(content) < 1e308:
        content = float(content)
    value = sent_value(read_json(repr(content)) if is_decimal else content, schema, root)
    if value.WhichOneof("value") != VariableType.Name(kind).lower():
        raise ValueMismatch(f"must be {_FIELD_WORDS.get(kind, 'text')}")
    return value


def answer_content(content: object, schema: Schema, root: Schema) -> Any:
    """Reverses `answer_value` for the saved content of a form's field. Text that is no JSON stays as it is."""
    try:
        return read_json(content) if isinstance(content, str) and not is_text(schema, root) else content
    except ValueError:  # drafts are not checked (06/U-38)
        return content
