"""Decides whether the callers of a workflow can use another version of it (02/E-1310)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from littlehorse.values.schemas.comparison import Kind, differences


def call_problems(expected: Mapping[str, Any], new: Mapping[str, Any], reads_result: bool = True) -> Iterator[str]:
    """Yields what a run that expects some `inputs` and a `result` would lose with a workflow that has `new` ones."""
    for each in differences(expected["inputs"], new["inputs"]):
        if each.kind is not Kind.DEFAULTED:
            yield each.sentence("", "the run", "the new code")
    for each in differences(new["result"], expected["result"]) if reads_result else ():
        yield each.sentence("result", "the new code", "the run")


def breaks_callers(old: Mapping[str, Any], new: Mapping[str, Any]) -> bool:
    """Returns whether a version with `new` schemas needs another major version than one with `old` ones."""
    return bool(old and new) and any(call_problems(old, new))
