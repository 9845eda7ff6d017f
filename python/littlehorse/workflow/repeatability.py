"""Finds steps that differ each time the function of a workflow runs.

The function runs when the workflow is deployed, not in each run. So the result of `random()`, `now()` or `uuid4()`
would be the same in all runs, and every deployment would create a new version.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from littlehorse.model.service_pb2 import PutWfSpecRequest
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.utils import extract_value
from littlehorse.workflow.references import parts_of

_QUOTED_LENGTH_MAX = 60


def require_equal(first: PutWfSpecRequest, second: PutWfSpecRequest) -> None:
    """Raises ValueError, which names the first step that differs between two compilations of a workflow."""
    if first == second:
        return
    for where, one, other in _differences(first.thread_specs, second.thread_specs, ()):
        raise ValueError(
            f"{_subject(where)} is different each time the workflow function runs: {_text(one)}, then {_text(other)}. "
            "The function runs only when the workflow is deployed, so random(), now() or uuid4() would have the same "
            "result in all runs. Call them in a task"
        )


def _subject(where: tuple[str, ...]) -> str:
    """Describes a position within the threads: their names, then fields, nodes and indexes."""
    thread, *path = where
    if path[:1] == ["nodes"] and len(path) > 1:
        return f"Step {path[1]} of thread {thread}"
    return f"A variable of thread {thread}" if path[:1] == ["variable_defs"] else f"Thread {thread}"


class _Difference(NamedTuple):
    """A part that differs between two compilations. None means that the part is missing."""

    where: tuple[str, ...]
    one: Any
    other: Any


def _differences(one: Any, other: Any, where: tuple[str, ...]) -> Iterator[_Difference]:
    """Yields the innermost parts that differ."""
    if one == other:
        return
    ours, theirs = parts_of(one), parts_of(other)
    if ours is None or theirs is None:
        yield _Difference(where, one, other)
        return
    for name in sorted(ours.keys() | theirs.keys(), key=_position):
        yield from _differences(ours.get(name), theirs.get(name), (*where, name))


def _position(name: str) -> tuple[int, str]:
    """Sorts nodes by the number with which their names begin."""
    number = name.partition("-")[0]
    return int(number) if number.isdecimal() else 0, name


def _text(value: Any) -> str:
    if value is None:
        return "missing"
    text = repr(extract_value(value)) if isinstance(value, VariableValue) else str(value).strip() or repr(value)
    return text if len(text) <= _QUOTED_LENGTH_MAX else f"{text[:_QUOTED_LENGTH_MAX]}…"
