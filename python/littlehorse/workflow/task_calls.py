"""Converts the arguments of a task call to inputs, using the signature of the task function if it is known."""

from __future__ import annotations

from collections.abc import Callable
from inspect import Parameter
from types import NoneType
from typing import Annotated, Any, NamedTuple, get_args, get_origin

from littlehorse._connection.admin.retry_extensions_pb2 import CallExtension
from littlehorse._values.converter.type_hints import has_type, value_writer
from littlehorse.model.common_wfspec_pb2 import TaskNode, VariableAssignment, VariableDef
from littlehorse.model.type_definition_pb2 import TypeDefinition
from littlehorse.utils import with_escaped_json
from littlehorse.worker.task_definition import (
    DeclaredTask,
    function_name,
    known_task,
    task_def_name,
    task_inputs,
    task_result,
)
from littlehorse.workflow.expressions import Operand, to_variable_assignment
from littlehorse.workflow.literals import require_constant, require_text

Input = tuple[Parameter, VariableDef]

_NATIVE = ("inline_array_def", "inline_map_def")


class TaskCall(NamedTuple):
    """A call of a task: the name of its TaskDef (or an operand), its inputs, and the type of its result, if known."""

    name: Any
    inputs: list[VariableAssignment]
    result: TypeDefinition | None = None


def task_call(task: Any, arguments: tuple[Any, ...], named: dict[str, Any] | None = None) -> TaskCall:
    """Returns the call of a task, given by its function, by the name of its TaskDef or by an operand for the name.

    Raises TypeError for arguments that the function does not accept, and for keyword arguments without a function.
    """
    if not isinstance(task, Operand) and not callable(task):
        require_text("The name of a task", task)
    if isinstance(task, (str, Operand)) or not callable(task):
        if named:
            raise TypeError(f"execute() got an unexpected keyword argument '{next(iter(named))}'")
        return TaskCall(task, inputs_by_name(task, arguments))
    name, result = task_def_name(task), task_result(task)
    inputs = inputs_of_call(task, name, arguments, named or {})
    return TaskCall(name, inputs, None if result is None else result.return_type)


def require_unambiguous(task: Any, positional: int, options: dict[str, Any]) -> None:
    """Raises TypeError if an option of `execute` has the name of a parameter that no positional argument fills."""
    if isinstance(task, (str, Operand)) or not callable(task):
        return
    for parameter, _ in task_inputs(task)[positional:]:
        if options.get(parameter.name) is not None:
            raise TypeError(
                f"{parameter.name} is both a parameter of {function_name(task)} and an option of execute(). Pass the "
                f"parameter by position; {parameter.name}=... is then the option"
            )


def task_node(task: Any, given: dict[str, Any], defaults: dict[str, Any]) -> TaskNode:
    """Returns a TASK node with the options of the call, else of the task's decorator, else of the workflow."""
    if isinstance(task, str) and (known := known_task(task)) is not None:
        task = getattr(known.function, "definition", known.function)
    own = task.node_options() if isinstance(task, DeclaredTask) else {}
    backoff = own.pop("default_backoff", None)
    implied = {"exponential_backoff": backoff} if given.get("retries") is None else {}
    extension = CallExtension(attempt_options=own.pop("attempt_options", b""))
    chosen = {name: it for each in (implied, defaults, own, given) for name, it in each.items() if it is not None}
    return TaskNode.FromString(TaskNode(**chosen).SerializeToString() + extension.SerializeToString())


def inputs_by_name(name: Any, arguments: tuple[Any, ...]) -> list[VariableAssignment]:
    """Returns the inputs of a task that is called by name or by an operand.

    If this program has the function, omitted parameters get their defaults, and Python lists and dicts are converted to
    the native arrays and maps that the function takes. The server would reject both otherwise.
    """
    known = known_task(name) if isinstance(name, str) else None
    inputs = [] if known is None else task_inputs(known.function)[: known.inputs]
    missing = inputs[len(arguments) :]
    if any(parameter.default is Parameter.empty for parameter, _ in missing):
        missing = []  # the server reports which inputs are missing
    inputs_given = [
        _constant(argument, inputs[position])
        if position < len(inputs) and _is_native(inputs[position][1].type_def) and isinstance(argument, (list, dict))
        else to_variable_assignment(argument)
        for position, argument in enumerate(arguments)
    ]
    return inputs_given + [_constant(parameter.default, (parameter, definition)) for parameter, definition in missing]


def inputs_of_call(
    function: Callable[..., Any], name: str, arguments: tuple[Any, ...], named: dict[str, Any]
) -> list[VariableAssignment]:
    """Returns the inputs of a task that is called by its function, with Python's rules for arguments.

    Raises TypeError, which shows the signature, for a wrong number of arguments, an unknown name, or a constant whose
    type the parameter does not accept.
    """
    known = known_task(name)
    inputs = task_inputs(function)[: None if known is None else known.inputs]
    names = [parameter.name for parameter, _ in inputs]
    usage = f"{function_name(function)}({', '.join(_parameter_text(parameter) for parameter, _ in inputs)})"
    if len(arguments) > len(inputs):
        raise TypeError(f"{len(arguments)} arguments are too many for {usage}")
    by_name = dict(zip(names, arguments, strict=False))
    for argument in named:
        if argument not in names:
            raise TypeError(f"{usage} has no parameter '{argument}', and execute() has no such option")
        if argument in by_name:
            raise TypeError(f"'{argument}' is given twice to {usage}")
    by_name |= named
    missing = [parameter.name for parameter, _ in inputs if parameter.name not in by_name and _is_required(parameter)]
    if missing:
        raise TypeError(f"{', '.join(missing)} is missing in the call of {usage}")
    return [_check_input(by_name.get(each[0].name, each[0].default), each, usage) for each in inputs]


def _is_required(parameter: Parameter) -> bool:
    return parameter.default is Parameter.empty


def _is_native(definition: TypeDefinition) -> bool:
    return definition.WhichOneof("defined_type") in _NATIVE


def _parameter_text(parameter: Parameter) -> str:
    """Formats a parameter as in the signature of its function."""
    return str(parameter.replace(default=Parameter.empty)) + ("" if _is_required(parameter) else " = ...")


def _constant(value: Any, input: Input) -> VariableAssignment:
    """Converts a Python value to the type of a parameter."""
    require_constant(value)
    parameter, definition = input
    constant = value_writer(parameter.annotation, definition.type_def)(value)
    return VariableAssignment(literal_value=with_escaped_json(constant))


def _check_input(value: Any, input: Input, usage: str) -> VariableAssignment:
    """Converts an argument to an input of the task; raises TypeError for a constant of another type."""
    if isinstance(value, Operand):
        return value.to_assignment()
    assignment = _constant(value, input)
    parameter, definition = input
    fits = (
        _takes_none(parameter.annotation) if value is None else has_type(assignment.literal_value, definition.type_def)
    )
    if not fits and value is not parameter.default:
        raise TypeError(f"{value!r} is not a valid value for '{parameter.name}' of {usage}")
    return assignment


def _takes_none(annotation: Any) -> bool:
    """Returns whether None is a value of this type."""
    if get_origin(annotation) is Annotated:
        return _takes_none(get_args(annotation)[0])
    return NoneType in get_args(annotation)
