"""Passes a value over each kind of boundary with the converters alone, without a server."""

from collections.abc import Iterator
from inspect import Parameter
from typing import Any

from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.annotations import AnyArgument, accepts_anything, declared_type
from littlehorse._values.passing.conditions import validated_argument
from littlehorse.model import VariableValue


def as_argument(annotation: Any, value: Any) -> VariableValue:
    """Returns what a task is sent."""
    return VariableValue.FromString(converter_for(parameter_type(annotation)).write(value))


def as_result(annotation: Any, value: Any) -> VariableValue:
    """Returns what a task reports."""
    write = converter_for(annotation).task_result_writer("the result", declared_type(annotation))
    return VariableValue.FromString(write(value))


def parameter_type(annotation: Any) -> Any:
    """Returns the annotation by which the arguments of a parameter are passed."""
    return AnyArgument if accepts_anything(annotation) else annotation


def arrivals(annotation: Any, value: Any) -> Iterator[Any]:
    """Yields what arrives as an argument, as an input, as the result of a task, and as that of a run."""
    converter = converter_for(annotation)
    parameter = converter_for(parameter_type(annotation))
    argument = parameter.read(as_argument(annotation, value))
    validated_argument(argument, Parameter("value", Parameter.KEYWORD_ONLY, annotation=annotation))
    yield argument
    yield parameter.read_input(as_argument(annotation, value))
    yield converter.read_in_workflow(as_result(annotation, value))
    result = VariableValue.FromString(converter.run_result_writer("the result")(value))
    yield converter.read_in_workflow(result)
    yield converter.read_in_client(result)
