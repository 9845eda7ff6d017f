"""Shows the inputs of a task or a run as the arguments that its caller has written (04/E-3300)."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator

from littlehorse._definitions.calls import BINDING_INPUT, checked_binding, is_omitted
from littlehorse.model import VariableValue

Argument = tuple[str, VariableValue]


def written_arguments(inputs: Iterable[Argument]) -> Iterator[Argument]:
    """Yields the inputs that have a value, and the arguments in the argument binding as `*args` and `**kwargs`."""
    for name, value in inputs:
        if name == BINDING_INPUT:
            yield from _arguments_in(value)
        elif value.WhichOneof("value") or not is_omitted(value):
            yield name, value


def _arguments_in(value: VariableValue) -> Iterator[Argument]:
    try:
        argument_binding = checked_binding(json.loads(value.json_obj))
    except ValueError:  # it is masked, abridged, or not from the SDK
        yield "*args, **kwargs", value
        return
    if "args" in argument_binding:
        yield "*args", VariableValue(json_arr=json.dumps(argument_binding["args"], ensure_ascii=False))
    if "kwargs" in argument_binding:
        yield "**kwargs", VariableValue(json_obj=json.dumps(argument_binding["kwargs"], ensure_ascii=False))
