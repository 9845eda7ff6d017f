"""Passes the arguments and the result of a direct call as a run does: as copies, in the annotated classes.

A *direct call* is an ordinary Python call of a task or a workflow, without a server, as in a unit test. Its values are
written and read back all the same. A test therefore notices a value that a run could not pass, and a task cannot change
its caller's objects. Mocks are passed as they are.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from functools import partial
from inspect import Parameter, Signature
from typing import Any

from littlehorse._values.compiled.converters import converter_for
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_values import is_record
from littlehorse._values.files.content import stored_field
from littlehorse._values.notes.annotations import AnyArgument, declared_type, is_passable
from littlehorse._values.passing.conditions import has_validators, require_bounds
from littlehorse._values.passing.differences import SEQUENCES, SETS, field_names
from littlehorse._values.passing.entrances import read_entering
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.saved_rows import ReceivedRows, SentRows
from littlehorse.model.type_definition_pb2 import VariableValue

_ANY_PARAMETER = Parameter("args", Parameter.POSITIONAL_ONLY, annotation=AnyArgument)
"""Stands for `*args`, `**kwargs`, and the parameters of decorators."""

_rejections: ContextVar[list[Unstorable] | None] = ContextVar("rejections", default=None)
"""The errors for the values that the workflow of the current direct call could not pass."""


class _RunEnded(BaseException):
    """Leaves a directly called workflow after a value could not be passed.

    It is no `Exception`, because in a real run the workflow could not catch that error either.
    """


@contextlib.contextmanager
def as_one_run() -> Iterator[None]:
    """Surrounds the direct call of a workflow.

    If any call inside it could not pass a value, the first such Unstorable is raised, however the workflow has ended.
    """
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


def is_inside_run() -> bool:
    """Returns whether a directly called workflow is executing."""
    return _rejections.get() is not None


@contextlib.contextmanager
def _ending_the_run() -> Iterator[None]:
    try:
        yield
    except Unstorable as error:
        if (rejections := _rejections.get()) is None:
            raise
        rejections.append(error)
        raise _RunEnded from None


def _passed(value: Any, write: Callable[[Any], bytes], read: Callable[[VariableValue], Any]) -> Any:
    with _ending_the_run():
        return read(VariableValue.FromString(write(value)))


def _is_passed(value: Any, annotation: Any) -> bool:
    return is_passable(annotation) and not _has_mock(value, set())


@contextlib.contextmanager
def as_task(
    call: partial[Any], signature: Signature, name: str, is_wrapped: bool, is_entrance: bool
) -> Iterator[partial[Any]]:
    """Surrounds the direct call of a task, and yields that call `with_passed_arguments`.

    Afterwards, the caller's database rows are updated with what the task has saved, as in a run (03/E-2215).
    """
    sent = SentRows()
    received = ReceivedRows()
    call = sent.write(with_passed_arguments, call, signature, name, is_wrapped, is_entrance, received)
    changes = sent.changes()
    try:
        yield call
    except BaseException:
        received.update_caller(changes, has_failed=True)
        raise
    received.update_caller(changes, has_failed=False)


def with_passed_arguments(
    call: partial[Any],
    signature: Signature,
    name: str,
    is_wrapped: bool,
    is_entrance: bool,
    rows_of_task: ReceivedRows | None = None,
) -> partial[Any]:
    """Returns a call whose arguments are replaced by the copies that the function would receive in a run.

    Positional arguments stay positional and keywords stay keywords, because a decorator can see the difference.
    `is_wrapped` says that the function has such a decorator, which may accept other arguments than the signature.
    With `is_entrance`, the arguments pass the validators in their annotations.

    Raises Unstorable for a value that a run could not pass, and TypeError if the arguments do not fit the signature.
    """

    def passed(value: Any, parameter: Parameter | None) -> Any:
        if parameter is None or parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            parameter = _ANY_PARAMETER
        if not _is_passed(value, parameter.annotation):
            return value
        converter = converter_for(parameter.annotation)
        is_input = is_entrance and converter.validates_input
        write = (converter.argument_writer if is_input else converter.step_argument_writer)(
            f"the parameter {parameter.name} of {name}"
        )
        # The decorator may convert the argument, so an argument that does not fit is passed without the annotation.
        if is_wrapped and parameter is not _ANY_PARAMETER and not _fits(write, value):
            return passed(value, None)
        read = converter.read_input if rows_of_task is None else partial(rows_of_task.read, converter.read)
        return _passed(value, write, partial(_read_argument, read, parameter, name, is_entrance))

    parameters = signature.parameters
    try:
        given = signature.bind(*call.args, **call.keywords).arguments
    except TypeError:
        if not is_wrapped:
            raise
        given = {}
    positional = iter([parameters[key] for key in given if parameters[key].kind <= Parameter.POSITIONAL_OR_KEYWORD])
    args = [passed(value, next(positional, None)) for value in call.args]
    keywords = {key: passed(value, parameters.get(key)) for key, value in call.keywords.items()}
    return partial(call.func, *args, **keywords)


def _fits(write: Callable[[Any], bytes], value: Any) -> bool:
    try:
        write(value)
    except Unstorable:
        return False
    return True


def _read_argument(
    read: Callable[[VariableValue], Any], parameter: Parameter, name: str, is_entrance: bool, message: VariableValue
) -> Any:
    is_validated = is_entrance and has_validators(parameter.annotation)
    argument = None if is_validated else read(message)
    try:
        if is_validated:
            return read_entering(message, parameter, read)
        require_bounds(argument, parameter)
    except ValueMismatch as mismatch:
        raise Unstorable(f"Invalid argument of {name}: {mismatch}") from mismatch
    return argument


def passed_task_result(value: Any, annotation: Any, name: str) -> Any:
    """Returns a result as a workflow receives it. Raises RejectedResult for one that a worker could not report."""
    if not _is_passed(value, annotation):
        return value
    converter = converter_for(annotation)
    write = converter.task_result_writer(f"the result of {name}", declared_type(annotation))
    return _passed(value, write, converter.read_in_workflow)


def passed_workflow_result(value: Any, annotation: Any, name: str) -> Any:
    """Returns a result as a parent receives it. Raises Unstorable for one that a run could not return."""
    if not _is_passed(value, annotation):
        return value
    converter = converter_for(annotation)
    return _passed(value, converter.run_result_writer(f"the result of {name}"), converter.read_in_workflow)


def _has_mock(value: Any, seen: set[int]) -> bool:
    """Returns whether a value is a mock of `unittest.mock`, or contains one."""
    mock = sys.modules.get("unittest.mock")
    if mock is None or id(value) in seen:
        return False
    seen.add(id(value))
    if isinstance(value, (mock.NonCallableMock, type(mock.sentinel.any))):
        return True
    if is_record(value):
        return any(_has_mock(stored_field(value, name, None), seen) for name in field_names(value.__class__) or ())
    parts = value.values() if isinstance(value, Mapping) else value if isinstance(value, SEQUENCES + SETS) else ()
    return any(_has_mock(part, seen) for part in parts)
