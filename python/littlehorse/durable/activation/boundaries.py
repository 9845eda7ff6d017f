"""Converts the values that enter and leave a run, and turns a failed conversion into a Fault.

Plain Python passes these values without converting them, and would raise nothing there. So the workflow must not be
able to catch the error.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NoReturn

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse._definitions.calls import is_omitted
from littlehorse._values.compiled import converter_for
from littlehorse._values.passing.conditions import require_conditions
from littlehorse._values.passing.losses import Unstorable
from littlehorse.durable.machine.scope import Fault
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.worker.calling.masked_texts import MASK
from littlehorse.worker.task_definition import input_name

CONVERSION_ERRORS = (SerdeException, TypeError, ValueError, RecursionError)
"""What the converters raise. The code of a class may raise anything else."""


def raise_conversion_fault(error: Exception, problem: str, is_masked: bool) -> NoReturn:
    """Ends the run for a value that cannot cross its boundary. `problem` is like "the result of f cannot be stored"."""
    if is_masked:
        raise Fault(f"{problem}: {MASK}") from None
    if isinstance(error, Unstorable):
        raise Fault(str(error)) from error
    reason = str(error) if isinstance(error, CONVERSION_ERRORS) else repr(error)
    repeated = problem.rpartition(" is ")[2]  # such as "not a valid Order", which the reason may repeat
    raise Fault(f"{problem}: {reason.removeprefix(f'{repeated}: ')}") from error


def raise_reading_fault(error: Exception, what: str, annotation: Any, is_masked: bool) -> NoReturn:
    """Ends the run for a value that does not fit its annotation."""
    name = getattr(annotation, "__name__", annotation)
    raise_conversion_fault(error, f"{what} is not a valid {name}", is_masked)


@contextlib.contextmanager
def converting(problem: str, is_masked: bool) -> Iterator[None]:
    """Calls `raise_conversion_fault` for any exception of its block."""
    try:
        yield
    except Exception as error:
        raise_conversion_fault(error, problem, is_masked)


def read_value(value: VariableValue, annotation: Any, what: str, is_masked: bool = False) -> Any:
    """Reads a value as the type of an annotation, where no plan has a prepared reader. Raises Fault."""
    try:
        return converter_for(annotation).read_in_workflow(value)
    except Exception as error:
        raise_reading_fault(error, what, annotation, is_masked)


def validate_inputs(variables: Iterable[ActivationVariable], parameters: Sequence[inspect.Parameter]) -> None:
    """Raises Fault for an input that a validator in the annotation of its parameter refuses."""
    by_name = {variable.name: variable for variable in variables if not is_omitted(variable.value)}
    for parameter in parameters:
        if (variable := by_name.get(input_name(parameter))) is not None:
            value = read_value(variable.value, parameter.annotation, f"the input {parameter.name}", variable.is_masked)
            with converting("Invalid input", variable.is_masked):
                require_conditions(value, parameter)
