"""Derives the fields of a form from a JSON Schema. The page draws them, and `reading.py` converts their texts."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from littlehorse._values.converter.json_schema import (
    BASE64,
    BOUNDS,
    FORMAT_BOUNDS,
    INTEGER,
    MULTILINE,
    STREAMED,
    Schema,
    may_lack_zone,
)
from littlehorse._values.readers.schema_values import json_types, members_of

ABSENT: Final = object()
"""Stands for no value, which differs from null."""

_FORMATS = {
    "byte": "BYTES", "date": "DATE", "date-time": "TIMESTAMP", "day-duration": "DURATION", "decimal": "DECIMAL",
    "integer-text": "INT", "run-id": "WF_RUN_ID", "time-of-day": "TIME", "uuid": "ID",
}  # fmt: skip
_TYPES = {"integer": "INT", "number": "DOUBLE", "boolean": "BOOL", "object": "JSON_OBJ", "array": "JSON_ARR"}
_KINDS = {
    "BOOL": "Yes or no", "BYTES": "Bytes", "CHOICE": "Choice", "DATE": "Date", "DECIMAL": "Decimal number",
    "DOUBLE": "Number", "DURATION": "Duration", "ID": "UUID", "INT": "Whole number", "JSON_ARR": "List", "LIST": "List",
    "JSON_OBJ": "Object", "MAP": "Entries", "ROW": "Row", "TIME": "Time of day", "TIMESTAMP": "Date and time",
    "LOCAL_TIME": "Date and time", "WRITTEN_TIME": "Date and time",
}  # fmt: skip
"""The titles of the members of a union."""
_LIMITS = {
    "minimum": "at least {}", "exclusiveMinimum": "more than {}", "maximum": "at most {}",
    "exclusiveMaximum": "less than {}", "multipleOf": "a multiple of {}", "decimalPlaces": "at most {} decimal place{}",
    "minLength": "at least {} character{}", "maxLength": "at most {} character{}", "minItems": "at least {} item{}",
    "maxItems": "at most {} item{}", "minProperties": "at least {} item{}", "maxProperties": "at most {} item{}",
}  # fmt: skip
_ABBREVIATION = re.compile(r"\b(bic|iban|id|pdf|sku|url|vat)\b", re.IGNORECASE)
"""The same words as in web/src/inbox/words.tsx, which labels the values above a form."""
_LINE_LENGTH_MAX = 200
"""A text whose maximum length is at most this is entered in a single line."""
_FIELDS_MAX = 500
"""Once a form has this many fields, further containers are entered as JSON. So is a recursive record."""


@dataclass(frozen=True, slots=True)
class FormField:
    """A field, with the `parts` of a container.

    A RECORD has its fields, a ROW its positions, a LIST its item, a MAP a ROW of key and value, a UNION its members.
    A TAG is the field of a member that has only one value. Nobody enters it.
    """

    name: str
    title: str
    type: str
    help: str = ""
    is_required: bool = True
    is_nullable: bool = False
    default: Any = ABSENT
    json_types: frozenset[str] = frozenset()
    choices: Mapping[str, Any] = field(default_factory=dict)
    """The values of a CHOICE or a TAG by their texts."""
    parts: tuple[FormField, ...] | None = None
    needs_items: bool = False
    """Whether a LIST or a MAP must not be empty."""
    is_streamed: bool = False
    """Whether BYTES may be the name of a blob."""

    @property
    def is_needed(self) -> bool:
        """Whether the user must give a value."""
        return self.is_required and not self.is_nullable

    def part(self, name: str) -> FormField | None:
        """Returns the field of a part of the value."""
        if self.type in ("LIST", "MAP"):
            return self.parts[0] if self.parts else None
        return next((each for each in self.parts or () if each.name == name), None)

    def split(self, content: Any) -> dict[str, Any] | None:
        """Returns the parts of a container's value by name; None if the value has another shape."""
        if self.type == "UNION":
            fitting = [each for each in self.parts or () if each.fits(content)]
            best = min(fitting, key=lambda each: each.count_differences(content), default=None)
            return None if best is None else {best.name: content}
        if type(content) is not (dict if self.type in ("RECORD", "MAP") else list):
            return None
        if self.type == "RECORD":
            return dict(content)
        items = [list(pair) for pair in content.items()] if isinstance(content, dict) else content
        return {str(at): item for at, item in enumerate(items)}

    def fits(self, content: Any) -> bool:
        """Returns whether this member of a union can show a value."""
        if self.choices:
            return self.text_of_choice(content) is not None
        if self.parts is not None:
            tags = [each for each in self.parts if each.type == "TAG"]
            parts = self.split(content)
            return parts is not None and all(each.fits(parts[each.name]) for each in tags if each.name in parts)
        own = {bool: "boolean", int: "integer", str: "string", dict: "object", list: "array"}.get(type(content))
        return bool(self.json_types & {own or "number", "any", "number" if own == "integer" else ""})

    def count_differences(self, content: Any) -> tuple[int, int]:
        """Ranks this member of a union for a value that it can show. The smallest result is the best match."""
        if self.type == "RECORD":
            names = {each.name for each in self.parts or ()}
            return len(content.keys() - names), len(names - content.keys())
        return 0, int(self.type == "DOUBLE" and type(content) is int)

    def text_of_choice(self, content: Any) -> str | None:
        """Returns the text of a value among the choices. True is not 1."""
        is_bool = isinstance(content, bool)
        return next((k for k, it in self.choices.items() if it == content and isinstance(it, bool) is is_bool), None)


def fields_of(record: Schema, keeps_naive_times: bool = False, *, in_words: bool = False) -> dict[str, FormField]:
    """Returns the fields for the properties of a schema. One without a title gets its name, or that name `in_words`.

    A time that is typed without a zone gets that of the page, unless the form `keeps_naive_times` (03/E-5301).
    """
    builder = _FieldBuilder(record, keeps_naive_times)
    required = record.get("required", ())
    return {
        name: builder.field(name, _title(name) if in_words else name, schema, (), name in required)
        for name, schema in record["properties"].items()
    }


class _FieldBuilder:
    def __init__(self, root: Schema, keeps_naive_times: bool) -> None:
        self._root, self._count = root, 0
        self._keeps_naive_times = keeps_naive_times

    def field(
        self, name: str, title: str, schema: Schema, outer: tuple[int, ...], is_required: bool = True
    ) -> FormField:
        """Returns the field for a schema. `outer` has the `id` of each enclosing schema, to detect recursion."""
        self._count += 1
        members = [each for each in members_of(schema, self._root) if each.get("type") != "null"]
        if members and all("enum" in each for each in members):
            members = [{"enum": [it for each in members for it in each["enum"]]}]
        if len(members) == 1:
            found = self._member(members[0], bool(schema.get(MULTILINE)), outer)
        else:
            parts = [_as_member(self._member(each, False, outer), str(at)) for at, each in enumerate(members)]
            found = FormField("", "", "UNION", parts=tuple(parts)) if parts else FormField("", "", "JSON")
        types = frozenset(json_types(schema, self._root))
        description = schema.get("description", "")
        is_continued = description[-1:].isalnum() and (found.help or schema.get("default") is not None)
        return replace(
            found,
            name=name,
            title=_label(name, schema.get("title", title)),
            help=f"{description}{'.' if is_continued else ''} {found.help}".strip(),
            is_required=is_required,
            is_nullable=bool(types & {"null", "any"}),
            default=schema.get("default", ABSENT),
            json_types=types,
        )

    def _member(self, schema: Schema, is_multiline: bool, outer: tuple[int, ...]) -> FormField:
        kind, types = schema.get("type", ""), frozenset(json_types(schema, self._root))
        found = FormField("", schema.get("title", ""), _TYPES.get(kind, "JSON"), _limits_text(schema), json_types=types)
        if "enum" in schema:
            values = [each for each in schema["enum"] if each is not None]
            if values and all(isinstance(each, bool) for each in values) and len(set(values)) == 2:
                return replace(found, type="BOOL")
            texts = values if all(isinstance(each, str) for each in values) else map(_choice_text, values)
            return replace(found, type="CHOICE", choices=dict(zip(texts, values, strict=True)))
        if schema.get("format") == "date-time" and schema.get(FORMAT_BOUNDS, {}).get("hasZone") is False:
            return replace(found, type="LOCAL_TIME", help="A date and a time without a zone, e.g. 2026-12-20 14:30.")
        if self._keeps_naive_times and may_lack_zone(schema):
            return replace(found, type="WRITTEN_TIME", help="It has a zone only if you add one, such as +01:00.")
        if kind == "string" and (schema.items() >= BASE64.items() or schema.get(STREAMED)):
            return replace(found, type="BYTES", is_streamed=bool(schema.get(STREAMED)))
        if kind == "string":
            is_line = "pattern" in schema or schema.get("maxLength", _LINE_LENGTH_MAX + 1) <= _LINE_LENGTH_MAX
            text = "LINES" if is_multiline or schema.get(MULTILINE) else "LINE" if is_line else "STR"
            return replace(found, type=_FORMATS.get(schema.get("format", ""), text))
        if id(schema) in outer or self._count > _FIELDS_MAX:
            return found
        container, parts = self._parts(schema, (*outer, id(schema)))
        bounds = schema | schema.get(BOUNDS, {})
        needs_items = bool(bounds.get("minItems") or bounds.get("minProperties"))
        return replace(found, type=container, parts=tuple(parts), needs_items=needs_items) if container else found

    def _parts(self, schema: Schema, outer: tuple[int, ...]) -> tuple[str, list[FormField]]:
        """Returns the type and the parts of a container; no type if its contents may be anything."""
        if "properties" in schema:
            required = schema.get("required", ())
            properties = [(name, it) for name, it in schema["properties"].items() if not it.get("readOnly")]
            return "RECORD", [self.field(name, _title(name), it, outer, name in required) for name, it in properties]
        if "prefixItems" in schema:
            positions, least = enumerate(schema["prefixItems"]), schema.get("minItems", 0)
            return "ROW", [self.field(str(at), f"Part {at + 1}", each, outer, at < least) for at, each in positions]
        if schema.get("items"):
            return "LIST", [self.field("", "Item", schema["items"], outer)]
        if schema.get("additionalProperties"):
            key = self.field("0", "Key", schema.get("propertyNames", {"type": "string"}), outer)
            key = replace(key, type="LINE") if key.type == "STR" else key
            value = self.field("1", "Value", schema["additionalProperties"], outer)
            return "MAP", [FormField("", "Entry", "ROW", parts=(key, value))]
        return "", []


def _as_member(found: FormField, name: str) -> FormField:
    title = _title(found.title) or _KINDS.get(found.type, "Text")
    parts = found.parts and tuple(
        replace(each, type="TAG")
        if found.type == "RECORD" and len(each.choices) == 1 and not each.is_nullable
        else each
        for each in found.parts
    )
    return replace(found, name=name, title=title, parts=parts)


def _choice_text(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def _title(name: str) -> str:
    """Returns `Unit price` for `unit_price` and for `UnitPrice`."""
    spaced = "".join(
        f" {it.lower()}" if it.isupper() and name[at - 1 : at].islower() else it for at, it in enumerate(name)
    )
    words = spaced.replace("_", " ").replace("-", " ").strip()
    return words[:1].upper() + words[1:]


def _label(name: str, title: str) -> str:
    """Returns `IBAN` for `Iban`. The field's bare name and a title in other words stay as they are."""
    if title == name or title.casefold() != _title(name).casefold():
        return title
    return _ABBREVIATION.sub(lambda word: word[0].upper(), title)


def _limits_text(schema: Schema) -> str:
    """Returns a sentence with the bounds of a value, if it has any."""
    text = ", ".join(() if "prefixItems" in schema else _limits(schema | schema.get(BOUNDS, {})))
    return f"{text.capitalize()}." if text else ""


def _limits(bounds: Schema) -> Iterator[str]:
    for keyword, words in _LIMITS.items():
        if keyword in bounds and bounds[keyword] != INTEGER.get(keyword):
            yield words.format(bounds[keyword], "s" * (bounds[keyword] != 1))
