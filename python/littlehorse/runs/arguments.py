"""Shows the inputs of a task or a run as the arguments that its caller has written (04/E-3300)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator

from littlehorse.definitions.calls import SPELLING, checked_spelling, is_omitted
from littlehorse.model import VariableValue

Argument = tuple[str, VariableValue]


def written_arguments(inputs: Iterable[Argument]) -> Iterator[Argument]:
    """Yields the inputs that have a value, and the arguments in the spelling as `*args` and `**kwargs`."""
    for name, value in inputs:
        if name == SPELLING:
            yield from _arguments_in(value)
        elif value.WhichOneof("value") or not is_omitted(value):
            yield name, value


def _arguments_in(value: VariableValue) -> Iterator[Argument]:
    try:
        spelling = checked_spelling(json.loads(value.json_obj))
    except ValueError:  # it is masked, abridged, or not from the SDK
        yield "*args, **kwargs", value
        return
    if "args" in spelling:
        yield "*args", VariableValue(json_arr=json.dumps(spelling["args"], ensure_ascii=False))
    if "kwargs" in spelling:
        yield "**kwargs", VariableValue(json_obj=json.dumps(spelling["kwargs"], ensure_ascii=False))
