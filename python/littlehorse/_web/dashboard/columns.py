"""Provides the columns of a list of runs: the searchable values of their workflow, in the order of declaration."""

from __future__ import annotations

import ast
import json
from collections.abc import Iterable, Sequence

from littlehorse._connection.admin.run_query_pb2 import RunSummary
from littlehorse._runs.fallback.titles import text_in_title
from littlehorse._runs.search.declared import DeclaredValue, declared_values
from littlehorse._runs.story.program import Program
from littlehorse._values.files.descriptions import without_blob_names
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, exact_text, to_json_value, truncate
from littlehorse.model import Variable, VariableValue, WfSpec

_OMISSION_END = " bytes was left out.]"
"""Ends the text that a row of the server has in place of a large value."""


def in_declared_order(wf_spec: WfSpec, program: Program | None) -> list[DeclaredValue]:
    """Returns the variables and searchable fields, first those that the decorator lists.

    A WfSpec does not keep the order of `searchable=`, so that reordering it makes no new version.
    """
    declared = declared_values(wf_spec)
    variables = list(dict.fromkeys(it.variable for it in declared.values()))
    by_variable = sorted(declared, key=lambda name: variables.index(declared[name].variable))
    return [declared[name] for name in dict.fromkeys([*_listed_names(program), *by_variable]) if name in declared]


def _listed_names(program: Program | None) -> list[str]:
    function = None if program is None else program.definition()
    calls = (it for it in (function.decorator_list if function else ()) if isinstance(it, ast.Call))
    lists = (keyword.value for call in calls for keyword in call.keywords if keyword.arg == "searchable")
    items = (item for it in lists if isinstance(it, ast.List | ast.Tuple | ast.Set) for item in it.elts)
    return [it.value for it in items if isinstance(it, ast.Constant) and isinstance(it.value, str)]


def cells_of(
    variables: Iterable[Variable], columns: Sequence[DeclaredValue], text_max: int = LIST_TEXT_MAX
) -> dict[str, dict[str, object]]:
    """Returns the values of a run by column, as far as it has them. A cell with `isPart` is no value to filter by."""
    values = {it.id.name: it.value for it in variables if it.id.thread_run_number == 0}
    return {it.name: _cell(values[it.variable], it, text_max) for it in columns if it.variable in values}


def is_left_out(value: VariableValue) -> bool:
    """Returns whether a row has only a note in place of a large value, such as a record with a file."""
    return value.str.endswith(_OMISSION_END)


def summary_cells(summary: RunSummary, text_max: int = LIST_TEXT_MAX) -> dict[str, dict[str, object]]:
    """Returns the searchable values of a run by column, also under the names of the latest version (07/E-6313)."""
    return {it.name: _summary_cell(it.value, text_max) for it in summary.values}


def _summary_cell(value: VariableValue, text_max: int) -> dict[str, object]:
    return _field_cell(value, (), text_max) if _is_composite(value) else dict(to_json_value(value, text_max))


def _is_composite(value: VariableValue) -> bool:
    return value.WhichOneof("value") in ("json_obj", "json_arr", "struct", "array", "map")


def _cell(value: VariableValue, column: DeclaredValue, text_max: int) -> dict[str, object]:
    if is_left_out(value):
        return {"type": "str", "text": value.str, "isPart": True}
    if not _is_composite(value):  # also the mask of a whole record
        return dict(to_json_value(value, text_max))
    if not column.keys and not column.is_wrapped:
        return {"type": value.WhichOneof("value"), "text": text_in_title(value), "isPart": True}
    return _field_cell(value, ("value", *column.keys) if column.is_wrapped else column.keys, text_max)


def _field_cell(value: VariableValue, keys: Sequence[str], text_max: int) -> dict[str, object]:
    try:
        content = json.loads(without_blob_names(exact_text(value)), parse_int=str, parse_float=str)
    except ValueError, RecursionError:  # the server does not validate the JSON of a builder's variable
        content = None
    leaves = _leaves(content, keys)
    text = ", ".join(it if isinstance(it, str) else json.dumps(it, ensure_ascii=False) for it in leaves)
    is_part = len(leaves) > 1 or len(text) > text_max or any(isinstance(it, dict) for it in leaves)
    return {"type": "str" if leaves else "null", "text": truncate(text, text_max), "isPart": is_part}


def _leaves(content: object, keys: Sequence[str]) -> list[object]:
    """Returns the values at a path, except null. A list stands for its items, as in a search."""
    found = _items([content])
    for key in keys:
        found = _items([it.get(key) for it in found if isinstance(it, dict)])
    return [it for it in found if it is not None]


def _items(contents: list[object]) -> list[object]:
    while any(isinstance(it, list) for it in contents):
        contents = [item for it in contents for item in (it if isinstance(it, list) else [it])]
    return contents
