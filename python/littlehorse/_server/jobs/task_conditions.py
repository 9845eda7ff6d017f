"""Parses and tests conditions on the inputs and the result of a task, such as `result.cents<100` (07/E-2431)."""

from __future__ import annotations

import json
import operator
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from littlehorse._connection.admin.task_schema_pb2 import TaskDefSchema
from littlehorse._runs.search.declared import kind_at
from littlehorse._runs.search.kinds import (
    DESCRIPTIONS,
    MASK,
    ORDERED,
    Comparison,
    Kind,
    comparable,
    compare,
    evident_kind,
)
from littlehorse._runs.search.query import BOUNDS
from littlehorse._server import definitions
from littlehorse._server.data_services import DataServices
from littlehorse._server.search.values.contents import scalar_in
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.readers.json_text import read_json
from littlehorse.exceptions import SerdeException
from littlehorse.model import TASK_SUCCESS, TaskRun, VariableValue
from littlehorse.utils import extract_value

_COMPARISONS: dict[str, Comparison] = {"=": operator.eq, "==": operator.eq, "!=": operator.ne, **BOUNDS}
_COMPARISON = re.compile(r"[!<>=]=|[<>=]")
_WORDS = {"true": True, "false": False, "null": None, "True": True, "False": False, "None": None}


@dataclass(frozen=True, slots=True)
class TaskCondition:
    """A comparison of the values at a path. In a list, a name applies to each item, and one match is enough."""

    path: tuple[str, ...]
    comparison: str
    text: str
    kind: Kind = Kind.UNKNOWN

    @classmethod
    def parse(cls, condition: str) -> TaskCondition:
        """Raises ValueError."""
        found = _COMPARISON.search(condition)
        path = tuple(condition[: found.start()].strip().split(".")) if found else ()
        if found is None or not all(path) or not (path[0] == "result" or (path[0] == "input" and path[1:])):
            raise ValueError(
                f"{condition[:100]!r} is no condition such as input.currency=EUR, result=0 or result.cents<100"
            )
        return cls(path, found[0], condition[found.end() :].strip())

    def holds_for(self, task: TaskRun) -> bool:
        """Returns whether a task has such a value. A masked value never matches."""
        return any(map(self._accepts, _values_at(self._root(task), self.path[1:])))

    def _root(self, task: TaskRun) -> list[object]:
        if self.path[0] == "input":
            wanted = self.path[1].replace("-", "_")
            inputs = (given for given in task.input_variables if given.var_name.replace("-", "_") == wanted)
            return [{self.path[1]: _content(given.value)} for given in inputs]
        return [_content(task.attempts[-1].output)] if task.status == TASK_SUCCESS else []

    def with_type(self, schemas: Mapping[str, Schema]) -> TaskCondition:
        """Returns the condition with the kind that the schemas of its task declare."""
        keys = [key for key in self.path[1:] if not key.isdecimal()]
        root = schemas.get("inputs" if self.path[0] == "input" else "result", {})
        if self.path[0] == "input" and keys:
            names = {name.replace("-", "_"): name for name in root.get("properties", ())}
            keys[0] = names.get(keys[0].replace("-", "_"), keys[0])
        return replace(self, kind=kind_at(root, keys))

    def require_applicable(self) -> None:
        """Raises ValueError if the declared type cannot be compared with the text."""
        if self.kind in ORDERED and self.text not in _WORDS and comparable(self.text, self.kind) is None:
            raise ValueError(f"{'.'.join(self.path)[:100]} must be compared with {DESCRIPTIONS[self.kind]}")

    def _accepts(self, value: object) -> bool:
        comparison = _COMPARISONS[self.comparison]
        is_equality = self.comparison not in BOUNDS
        if value == MASK:
            return False
        if value is None or isinstance(value, bool):
            is_equal = self.text in _WORDS and _WORDS[self.text] is value
            return is_equality and comparison(is_equal, True)
        kind = self.kind
        # A text may be an amount, so `result.price<10` compares numbers. Only equality tells "007" from 7.
        if kind in (Kind.UNKNOWN, Kind.TEXT) and not (isinstance(value, str) and is_equality):
            kind = evident_kind(value)
        stored, searched = comparable(value, kind), comparable(self.text, kind)
        if stored is None or searched is None:
            return (isinstance(value, str) or comparison is operator.ne) and comparison(str(value), self.text)
        return compare(stored, comparison, searched)


def task_conditions(services: DataServices, tenant: str, task: str, texts: Iterable[str]) -> list[TaskCondition]:
    """Parses conditions, and gives them the types that the task declares. Raises ValueError."""
    stored = services.definitions.get(definitions.Kind.TASK_DEF_SCHEMA, tenant, task)
    schemas = {} if stored is None else json.loads(TaskDefSchema.FromString(stored.value).json or "{}")
    return [TaskCondition.parse(text).with_type(schemas) for text in texts]


def _content(value: VariableValue) -> object:
    """Returns a value as plain data. Numbers in JSON keep their digits, and JSON that is invalid stays text."""
    if value.HasField("utc_timestamp"):
        return scalar_in(value)
    text = value.json_obj or value.json_arr
    try:
        return read_json(text) if text else extract_value(value)
    except ValueError, SerdeException:
        return text


def _values_at(values: list[object], path: tuple[str, ...]) -> list[object]:
    for name in path:
        values = [found for value in values for found in _field(value, name)]
    return [item for value in values for item in (value if isinstance(value, list) else [value])]


def _field(value: object, name: str) -> list[object]:
    if isinstance(value, dict):
        return [value[name]] if name in value else []
    if not isinstance(value, list):
        return []
    if name.isascii() and name.isdecimal() and len(name) < 10:
        return value[int(name) : int(name) + 1]
    return [found for item in value for found in _field(item, name)]
