"""Checks the values of a direct call as a run checks them."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from functools import partial
from inspect import Parameter, Signature
from typing import Any

from littlehorse.values.converter import ValueMismatch
from littlehorse.values.converter.json_values import is_record
from littlehorse.values.passing.arguments import Floats, received
from littlehorse.values.passing.conditions import has_conditions, require_conditions
from littlehorse.values.passing.differences import SEQUENCES, SETS, field_names
from littlehorse.values.passing.losses import Unstorable
from littlehorse.values.passing.passage import Passage, is_checked

_rejections: ContextVar[list[Unstorable] | None] = ContextVar("rejections", default=None)
"""The errors for the values that the workflow of the current direct call could not pass."""


class _RunEnded(BaseException):
    """Leaves a workflow without entering its `except Exception`, which a run does not enter either."""


@contextlib.contextmanager
def as_one_run() -> Iterator[None]:
    """Surrounds the direct call of a workflow. Raises the first Unstorable of its calls, however it ends."""
    if _rejections.get() is not None:  # a child, whose error ends its parent, too
        yield
        return
    rejections: list[Unstorable] = []
    token = _rejections.set(rejections)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            _rejections.reset(token)
        if rejections:
            raise rejections[0]


@contextlib.contextmanager
def _ending_the_run() -> Iterator[None]:
    try:
        yield
    except Unstorable as error:
        if (rejections := _rejections.get()) is None:
            raise
        rejections.append(error)
        raise _RunEnded from None


def check_arguments(call: partial[Any], signature: Signature, name: str) -> None:
    """Raises Unstorable for an argument or a default that a run could not pass, and TypeError as the call."""
    bound = signature.bind(*call.args, **call.keywords)
    bound.apply_defaults()
    for key, value in bound.arguments.items():
        parameter = signature.parameters[key]
        is_single = parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
        if is_single and is_checked(parameter.annotation) and not _has_mock(value, set()):
            with _ending_the_run():
                Passage(parameter.annotation, f"the parameter {key} of {name}").send(value)
                check_conditions(value, parameter, name)


def check_conditions(value: Any, parameter: Parameter, name: str) -> None:
    """Raises Unstorable for an argument of a function that breaks a bound or a validator in its annotation."""
    try:
        if has_conditions(parameter):
            require_conditions(received(value, parameter.annotation, Floats.OUTSIDE_JSON), parameter)
    except ValueMismatch as mismatch:
        raise Unstorable(f"Invalid argument of {name}: {mismatch}") from mismatch


def check_task_result(value: Any, annotation: Any, name: str) -> None:
    """Raises RejectedResult for a result that a worker could not report."""
    if is_checked(annotation) and not _has_mock(value, set()):
        with _ending_the_run():
            Passage(annotation, f"the result of {name}").send_result(value)


def check_workflow_result(value: Any, annotation: Any, name: str) -> None:
    """Raises Unstorable for a result that a run could not return."""
    annotation = Any if annotation is Signature.empty else annotation
    if is_checked(annotation) and not _has_mock(value, set()):
        with _ending_the_run():
            Passage(annotation, f"the result of {name}").check_json(value)


def _has_mock(value: Any, seen: set[int]) -> bool:
    """Returns whether a value is a mock of `unittest.mock`, or contains one."""
    mock = sys.modules.get("unittest.mock")
    if mock is None or id(value) in seen:
        return False
    seen.add(id(value))
    if isinstance(value, (mock.NonCallableMock, type(mock.sentinel.any))):
        return True
    if is_record(value):
        return any(_has_mock(getattr(value, name, None), seen) for name in field_names(value.__class__) or ())
    parts = value.values() if isinstance(value, Mapping) else value if isinstance(value, SEQUENCES + SETS) else ()
    return any(_has_mock(part, seen) for part in parts)
