"""Parses and tests conditions on the inputs and the result of a task, such as `result.cents<100` (07/E-2431)."""

from __future__ import annotations

import operator
import re
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from typing import Any

from littlehorse.exceptions import SerdeException
from littlehorse.model import TASK_SUCCESS, TaskRun, VariableValue
from littlehorse.utils import extract_value
from littlehorse.values.readers.json_text import read_json

_MASK = "*****"

_COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_COMPARISON = re.compile(r"[!<>=]=|[<>=]")
_WORDS = {"true": True, "false": False, "null": None, "True": True, "False": False, "None": None}


@dataclass(frozen=True, slots=True)
class TaskCondition:
    """A comparison of the values at a path. In a list, a name applies to each item, and one match is enough."""

    path: tuple[str, ...]
    comparison: str
    text: str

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
        """Returns whether a task has such a value. A masked one never matches."""
        return any(map(self._accepts, _values_at(self._root(task), self.path[1:])))

    def _root(self, task: TaskRun) -> list[object]:
        if self.path[0] == "input":
            wanted = self.path[1].replace("-", "_")
            inputs = (given for given in task.input_variables if given.var_name.replace("-", "_") == wanted)
            return [{self.path[1]: _content(given.value)} for given in inputs]
        return [_content(task.attempts[-1].output)] if task.status == TASK_SUCCESS else []

    def _accepts(self, value: object) -> bool:
        compare = _COMPARISONS[self.comparison]
        if value == _MASK:
            return False
        if value is None or isinstance(value, bool):
            is_equal = self.text in _WORDS and _WORDS[self.text] is value
            return compare in (operator.eq, operator.ne) and compare(is_equal, True)
        # Amounts travel as text, so `result.price<10` must compare them as numbers. Only equality tells "007" from 7.
        is_text_compared = isinstance(value, str) and compare in (operator.eq, operator.ne)
        left, right = _number(str(value)), _number(self.text)
        if is_text_compared or left is None or right is None:
            return (isinstance(value, str) or compare is operator.ne) and compare(str(value), self.text)
        return compare(left, right)


def _content(value: VariableValue) -> object:
    """Returns a value as plain data. Numbers in JSON keep their digits, and JSON that is invalid stays text."""
    if value.HasField("utc_timestamp"):
        return value.utc_timestamp.ToJsonString()
    text = value.json_obj or value.json_arr
    try:
        return read_json(text) if text else extract_value(value)
    except (ValueError, SerdeException):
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


def _number(text: str) -> Decimal | None:
    try:
        number = Decimal(text)
    except InvalidOperation:
        return None
    return number if number.is_finite() else None
