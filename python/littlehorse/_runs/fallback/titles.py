"""Derives the title of a run that began before machine version 18. The server stores that of any later run."""

from __future__ import annotations

import json
from collections.abc import Iterable
from itertools import islice

from littlehorse._connection.admin.run_title_pb2 import TitlePart
from littlehorse._runs.fallback.names import named_variables
from littlehorse._values.files.name import blob_named
from littlehorse._values.readers.variables import value_text
from littlehorse.model import ThreadVarDef, Variable, VariableValue, WfSpec

SEPARATOR = " · "

# As in `rust/lh_machine/src/run/history/title.rs`.
_PARTS_MAX = 4
_VALUES_MAX = 3
_VALUE_LENGTH_MAX = 160


def title_variables(spec: WfSpec) -> list[ThreadVarDef]:
    """Returns the variables whose values are the title of a run: the searchable ones, or else the required inputs."""
    declared = named_variables(spec, spec.entrypoint_thread_name)
    searchable = [variable for variable in declared if variable.searchable]
    return searchable or [variable for variable in declared if variable.required]


def derive_title(spec: WfSpec, variables: Iterable[Variable]) -> list[TitlePart]:
    """Returns the parts of the title from the present values."""
    values = {each.id.name: each.value for each in variables if each.id.thread_run_number == 0 and not each.masked}
    names = (variable.var_def.name for variable in title_variables(spec))
    parts = (TitlePart(variable=name, text=text_in_title(values[name])) for name in names if name in values)
    return list(islice((part for part in parts if part.text), _PARTS_MAX))


def text_in_title(value: VariableValue) -> str:
    """Returns a value as a title has it. Of a record or a list, that is the first few texts and numbers."""
    texts = filter(None, (" ".join(text.split()) for text in _values_in(value)))
    return SEPARATOR.join(map(_shortened, islice(texts, _VALUES_MAX)))


def _shortened(text: str) -> str:
    return text if len(text) <= _VALUE_LENGTH_MAX else f"{text[:_VALUE_LENGTH_MAX]}…"


def _values_in(value: VariableValue) -> list[str]:
    match value.WhichOneof("value"):
        case None | "bytes":
            return []
        case "utc_timestamp":
            return [value.utc_timestamp.ToJsonString()]
        case "json_obj" | "json_arr":
            return _values_in_json(value.json_obj or value.json_arr)
        case "struct":
            items = [field.value for _, field in sorted(value.struct.struct.fields.items()) if not field.masked]
        case "array":
            items = list(value.array.items)
        case "map":
            items = [entry.value for entry in value.map.entries]
        case _:
            return [value_text(value)]
    return [text for item in items if not item.HasField("bool") for text in _values_in(item)]


def _values_in_json(text: str) -> list[str]:
    try:
        content = json.loads(text, parse_int=str, parse_float=str)
    except ValueError, RecursionError:  # the server does not validate the JSON of a builder's variable
        return []
    while isinstance(content, dict | list):
        members = list(content.values()) if isinstance(content, dict) else content
        if texts := [member for member in members if isinstance(member, str) and not blob_named(member)]:
            return texts
        content = next((member for member in members if isinstance(member, dict | list)), None)
    return []
