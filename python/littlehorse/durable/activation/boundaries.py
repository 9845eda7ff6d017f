"""Converts the values that enter and leave a run, and turns a failed conversion into a Fault.

Plain Python passes these values without converting them, and would raise nothing there. So the workflow must not be
able to catch the error.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any, NoReturn

from littlehorse._values.compiled import converter_for
from littlehorse._values.passing.losses import Unstorable
from littlehorse.durable.machine.scope import Fault
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from littlehorse.worker.calling.masked_texts import MASK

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
