"""Converts what a user has entered in a container between its fields and JSON (03/E-1388)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from littlehorse._text.typed_text import trimmed
from littlehorse._web.dashboard.forms.display import ITEMS_MAX, json_text, text_of
from littlehorse._web.dashboard.forms.fields import ABSENT, FormField
from littlehorse._web.dashboard.forms.reading import FormInput, Reading
from littlehorse._web.dashboard.forms.sources import Form
from littlehorse._web.dashboard.response import RequestError
from littlehorse.model import VariableValue


def switched(form: Form, name: str, given: FormInput, saved: Mapping[str, VariableValue]) -> dict[str, str | None]:
    """Converts a container's fields to JSON, or its JSON to fields. Raises RequestError rather than lose input."""
    if name not in form.fields:
        raise RequestError(409, "no field", f"There is no field “{name[:100]}” any more: reload the page.")
    field, json = form.fields[name], given.texts.get(name)
    if json is not None and not trimmed(json):
        return {}
    alone = replace(form, fields={name: field}, value_of=lambda *_: VariableValue())
    content = Reading(alone, given, saved, is_complete=False).contents.get(name, ABSENT)
    if json is None:
        content = field.default if content is ABSENT else content
        return {name: "" if content is ABSENT else json_text(content)}
    start = form.content_of(name, saved[name]) if name in saved else ABSENT
    try:
        return dict(_texts(field, name, content, start, given.mark))
    except ValueError as error:
        raise RequestError(400, "INVALID_ARGUMENT", str(error), {name: str(error)}) from None


def _texts(field: FormField, path: str, content: Any, start: Any, mark: str) -> Iterator[tuple[str, str | None]]:
    """Yields the texts that make a field show a value instead of `start`. Raises ValueError if it cannot."""
    mismatch = ValueError(f"The fields cannot show {path.replace('/', '.')}: correct it, or keep the JSON.")
    if content is ABSENT and start is ABSENT:
        return
    content = field.default if content is ABSENT else content
    is_json = field.type.startswith("JSON")
    if content is ABSENT or (content is None and not is_json):
        if content is None and not (field.is_nullable or field.is_needed):
            raise mismatch
        offers_null = content is None and field.default not in (ABSENT, None)
        yield f"{path}/" if field.parts is not None or offers_null else path, None
    elif field.parts is None:
        if (field.choices or field.type == "BOOL") and not field.fits(content):
            raise mismatch
        text = text_of(field, content)
        yield path, text.replace(".", mark) if field.type in ("DOUBLE", "DECIMAL") else text
    else:
        contents = field.split(content)
        if contents is None or len(contents) > ITEMS_MAX + len(field.parts):
            raise mismatch
        start = field.default if start is ABSENT else start
        before = {} if start in (ABSENT, None) else field.split(start) or {}
        is_record = field.type in ("RECORD", "ROW")
        yield f"{path}/", "all" if is_record else ",".join(contents)
        for name in {**before, **contents} if is_record else contents:
            if part := field.part(name):
                yield from _texts(part, f"{path}/{name}", contents.get(name, ABSENT), before.get(name, ABSENT), mark)
            elif name in contents:
                raise ValueError(f"There is no field {name[:100]!r}: remove it, or keep the JSON.")
