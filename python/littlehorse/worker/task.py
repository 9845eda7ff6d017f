"""Checks a task function against its TaskDef, and calls it (spec 09 section 7.3)."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Executor
from inspect import Parameter, Signature
from types import NoneType
from typing import Any

from littlehorse._definitions.calls import BINDING_ANNOTATION, ArgumentBinding, Arguments
from littlehorse._values.compiled import Writer, converter_for
from littlehorse._values.notes.annotations import accepts_anything
from littlehorse._values.notes.lazy_imports import allow_lazy_imports
from littlehorse._values.passing.conditions import has_validators
from littlehorse._values.passing.entrances import validates_itself
from littlehorse._values.passing.saved_rows import may_have_rows
from littlehorse.exceptions import SerdeException, TaskSchemaMismatchException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.logs import FAILURES
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableDef
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue
from littlehorse.utils import to_type, unwrap_annotation
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.call_keys import follow_threads
from littlehorse.worker.calling.hooks import Hook
from littlehorse.worker.calling.processes import ProcessPool
from littlehorse.worker.calling.secret_settings import encoded_secrets
from littlehorse.worker.calling.task_function import TaskFunction
from littlehorse.worker.calling.task_log import collect_records
from littlehorse.worker.calling.traits import traits_of
from littlehorse.worker.compatibility.expected_schemas import OwnSchemas
from littlehorse.worker.compatibility.written_calls import written_call
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.task_arguments import BoundValues, TaskArguments, in_order_of
from littlehorse.worker.task_definition import (
    KnownTask,
    contract_type,
    function_name,
    refuse_hidden_options,
    remember_task,
    resolved_signature,
    unsupported_reason,
)
from littlehorse.worker.task_registration import type_text

_JSON_OF = {"inline_array_def": VariableType.JSON_ARR, "inline_map_def": VariableType.JSON_OBJ}
"""The JSON types that parameters with a native container type accept, too."""


class LHTask:
    """A task function that matches its TaskDef.

    Parameters: `hooks` surround each call; `processes` is the pool in which the function runs, if any.

    Raises TypeError for an object that is not callable, and TaskSchemaMismatchException for a function that does not
    match.
    """

    def __init__(
        self,
        callable: Callable[..., Any],
        task_def: TaskDef,
        hooks: Sequence[Hook] = (),
        processes: ProcessPool | None = None,
        log_level: int | None = None,
    ) -> None:
        allow_lazy_imports()
        self.task_def = task_def
        self.log_level = log_level
        """The lowest level of the function's records that are stored with its attempts; None if none is."""
        self.package = str(getattr(callable, "__module__", "")).partition(".")[0]
        if log_level is not None:
            collect_records()
        self.workflow = ""
        """The workflow whose built-in steps it executes; empty if it takes every task of its TaskDef."""
        self.resources: Any = None
        """What the lifespan of its workers has yielded."""
        refuse_hidden_options(callable)
        signature = resolved_signature(callable)
        parameters = list(signature.parameters.values())
        _check_parameters(parameters)
        reason = unsupported_reason(callable)
        if reason is not None:
            raise TaskSchemaMismatchException(f"{function_name(callable)} cannot be a task: {reason}")
        self.takes_context = bool(parameters) and parameters[-1].annotation is WorkerContext
        inputs = parameters[:-1] if self.takes_context else parameters
        traits = traits_of(callable)
        is_decorated = traits.schemas is not None
        if is_decorated:
            follow_threads()
        self.follows_masks = traits.follows_masks
        self.secrets = encoded_secrets() if traits.follows_masks else {}
        """The secrets of the environment. A result that contains one is masked (03/E-7164)."""
        _check_inputs(task_def, in_order_of(task_def, inputs), is_decorated, converts_numbers=is_decorated)
        _check_result(task_def, signature.return_annotation, is_decorated)
        self.inputs = TaskArguments(inputs, task_def, is_decorated)
        is_validated = is_decorated and any(has_validators(parameter.annotation) for parameter in inputs)
        if is_validated and not validates_itself(callable):
            self.inputs.of_entrances = TaskArguments(inputs, task_def, is_decorated, is_entrance=True)
        annotations = [parameter.annotation for parameter in inputs]
        if traits.call_rules.needs_binding:
            annotations.append(BINDING_ANNOTATION)
        self.may_get_rows = is_decorated and may_have_rows(annotations)
        self.schemas = None if traits.schemas is None else OwnSchemas(traits.schemas(), self.inputs.names)
        """Those of a function with the decorator `littlehorse.durable.task`."""
        declared = task_def.return_type.return_type
        converter = converter_for(traits.call_rules.passed_result(signature.return_annotation))
        write = converter.task_result_writer(traits.result_name, declared) if is_decorated else None
        write = write or converter.plain_writer(declared)
        self.write_result: Writer = _without_quoting(write) if declared.masked else write
        """Like `output`, but returns the value serialized."""
        self.has_checked_result = is_decorated and not _has_struct(declared)
        """Whether its results are certain to fit the TaskDef, and the server completes nothing in them."""
        self.activate = traits.activations
        """Executes an activation of a Python workflow, whose task has a further input (03/E-1102)."""
        self.hooks = hooks
        self.checked_versions: set[tuple[str, int, int]] = set()
        self._function = TaskFunction(callable, parameters, hooks, processes)
        # This one is for calls that must pass each argument by position or by keyword, as the caller has written it.
        self._function_with_binding = TaskFunction(callable, None, hooks, processes)
        self._outermost = inspect.unwrap(callable, stop=lambda layer: traits_of(layer).schemas is None)
        self._parameters = parameters
        self._leading = traits.leading_parameters
        remember_task(task_def.id.name, KnownTask(callable, min(len(inputs), len(task_def.input_vars))))

    @property
    def task_name(self) -> str:
        """Name of the TaskDef."""
        return self.task_def.id.name

    def has_context(self) -> bool:
        """Returns whether the function takes a WorkerContext."""
        return self.takes_context

    def can_be_interrupted(self) -> bool:
        """Returns whether the function runs in the event loop from its start, where a cancellation interrupts it."""
        return self._function.is_coroutine_function

    def arguments(self, scheduled_task: ScheduledTask, context: WorkerContext | None) -> list[Any]:
        """Returns the arguments for the function (PY-33).

        Raises SerdeException for a value that cannot be converted, and ValueError if their number is wrong.
        """
        arguments = self.inputs.read(scheduled_task.variables)
        if self.takes_context:
            arguments.append(context)
        return arguments

    def output(self, result: Any) -> VariableValue:
        """Converts the result of the function to the type that the TaskDef declares.

        Raises SerdeException, TypeError or ValueError if it cannot be converted.
        """
        return VariableValue.FromString(self.write_result(result))

    async def call(
        self, arguments: list[Any], threads: Callable[[], Executor], attempt: RunningAttempt | None = None
    ) -> Any:
        """Calls the function: a coroutine function in the event loop, all others from a thread of `threads`."""
        return await self.call_for(attempt or RunningAttempt(ScheduledTask()), arguments, threads)

    def call_for(
        self, attempt: RunningAttempt, arguments: list[Any], threads: Callable[[], Executor] | None = None
    ) -> Coroutine[Any, Any, Any]:
        """Does the same for an attempt, by default with the pool of the process."""
        if self.hooks or FAILURES.handlers:
            attempt.arguments = self.inputs.by_name(arguments, attempt.task.variables)
        if type(arguments) is list and self._leading is None:
            return self._function.call(arguments, threads, attempt)
        return self._function_with_binding.call(list(self._as_written(arguments)), threads, attempt)

    def _as_written(self, values: list[Any]) -> Arguments:
        """Returns the call with these values of the parameters. Raises as `written_call`."""
        argument_binding = values.argument_binding if isinstance(values, BoundValues) else ArgumentBinding()
        if self._leading is not None:
            argument_binding.setdefault("positional", self._leading)
        is_entrance = isinstance(values, BoundValues) and values.is_entrance
        validated = self._parameters if is_entrance else ()
        return written_call(self._outermost, self._parameters, values, argument_binding, validated)


def _without_quoting(write: Writer) -> Writer:
    """Returns a writer for a masked result. The message of an error may quote the value."""

    def write_masked(result: Any) -> bytes:
        try:
            return write(result)
        except Exception as error:
            texts = (
                f"The masked result cannot be converted ({type(error).__name__})",
                getattr(error, "consequence", ""),
            )
            raise SerdeException(". ".join(filter(None, texts))) from None

    return write_masked


def check_declaration(function: Callable[..., Any], task_def: TaskDef) -> None:
    """Raises TaskSchemaMismatchException unless a signature describes the TaskDef of another program."""
    signature = resolved_signature(function)
    parameters = list(signature.parameters.values())
    _check_parameters(parameters)
    _check_inputs(task_def, [parameter.replace(default=Parameter.empty) for parameter in parameters], is_decorated=True)
    if signature.return_annotation in (None, NoneType) or accepts_anything(signature.return_annotation):
        return
    expected = contract_type(signature.return_annotation, is_decorated=True)
    declared = task_def.return_type
    if not declared.HasField("return_type"):
        raise TaskSchemaMismatchException(f"It has no result on the server, and {type_text(expected)} in your code")
    if not (_is_accepted(declared.return_type, expected) and _is_accepted(expected, declared.return_type)):
        raise TaskSchemaMismatchException(
            f"The result is {type_text(declared.return_type)} on the server and {type_text(expected)} in your code"
        )


def _has_struct(definition: TypeDefinition) -> bool:
    kind = definition.WhichOneof("defined_type")
    if kind == "inline_array_def":
        return _has_struct(definition.inline_array_def.array_type)
    if kind == "inline_map_def":
        return _has_struct(definition.inline_map_def.value_type)
    return kind not in (None, "primitive_type")


def _check_parameters(parameters: list[Parameter]) -> None:
    """Raises TaskSchemaMismatchException for a signature that no TaskDef can match.

    The specification defines the order of the checks (7.3).
    """

    def refuse(what: str, offending: list[Parameter]) -> None:
        if offending:
            raise TaskSchemaMismatchException(f"{what}: {[parameter.name for parameter in offending]}")

    def where(matches: Callable[[Parameter], bool]) -> list[Parameter]:
        return [parameter for parameter in parameters if matches(parameter)]

    refuse("Positional parameters (*args) not allowed", where(lambda p: p.kind is Parameter.VAR_POSITIONAL))
    refuse("Keyword parameters (*kwargs) not allowed", where(lambda p: p.kind is Parameter.VAR_KEYWORD))
    refuse("Not annotated parameters found", where(lambda p: p.annotation is Parameter.empty))
    refuse("Any is not allowed", where(lambda p: p.annotation is Any))
    contexts = where(lambda p: p.annotation is WorkerContext)
    if len(contexts) > 1:
        refuse("Too many context arguments (expected 1)", contexts)
    if contexts and parameters[-1] is not contexts[0]:
        raise TaskSchemaMismatchException(
            "The WorkerContext should be the last parameter. After parameters with defaults, write "
            f"`*, {contexts[0].name}: WorkerContext`"
        )


def _check_inputs(
    task_def: TaskDef, inputs: list[Parameter], is_decorated: bool, converts_numbers: bool = False
) -> None:
    """Compares the parameters with the inputs of a TaskDef, by position. Additional ones of either need defaults.

    With `converts_numbers`, a deployment may have widened an `int` to a `float`, or be about to (02/E-1312).
    Raises TaskSchemaMismatchException if they do not match.
    """
    expected = task_def.input_vars
    additional = inputs[len(expected) :]
    lacks_input = any(not variable.HasField("default_value") for variable in expected[len(inputs) :])
    if lacks_input or any(parameter.default is Parameter.empty for parameter in additional):
        error = TaskSchemaMismatchException(
            f"Incorrect parameter list, expected: {[_python_type(variable.type_def) for variable in expected]}"
        )
        error.add_note(
            f"TaskDef '{task_def.id.name}' has the inputs {[variable.name for variable in expected]}, "
            f"the function takes {[parameter.name for parameter in inputs]}"
        )
        raise error
    for variable, parameter in zip(expected, inputs, strict=False):
        is_number = variable.type_def.primitive_type in (VariableType.INT, VariableType.DOUBLE)
        if not (converts_numbers and is_number and unwrap_annotation(parameter.annotation) in (int, float)):
            _check_type(variable, parameter, is_decorated)


_TEXT_SOURCES = (VariableType.INT, VariableType.DOUBLE, VariableType.BOOL, VariableType.BYTES, VariableType.WF_RUN_ID)
"""Types whose values the server accepts for a STR (04/TW-46b)."""


def _check_result(task_def: TaskDef, annotation: Any, is_decorated: bool) -> None:
    """Raises TaskSchemaMismatchException for an annotated result that the server would reject.

    Otherwise, that would be found out only after the function has done its work.
    """
    declared = task_def.return_type.return_type
    if declared.WhichOneof("defined_type") is None or annotation in (Signature.empty, Any, None, NoneType):
        return
    if is_decorated and accepts_anything(annotation):
        return
    try:
        found = contract_type(annotation, is_decorated)
    except ValueError:  # not supported by `create_task_def`: the value determines its type
        return
    if not _is_accepted(found, declared):
        name = task_def.id.name
        raise TaskSchemaMismatchException(
            f"The result of the function is {type_text(found)}, but TaskDef '{name}' declares {type_text(declared)}, "
            f"and a TaskDef cannot be changed. Register the function under a new name, such as '{name}-2'"
        )


def _is_accepted(found: TypeDefinition, declared: TypeDefinition) -> bool:
    """Returns whether the server accepts values of the type `found` as results of the type `declared`."""
    kinds = found.WhichOneof("defined_type"), declared.WhichOneof("defined_type")
    if kinds == ("struct_def_id", "struct_def_id"):
        return found.struct_def_id.name == declared.struct_def_id.name
    if kinds == ("inline_array_def", "inline_array_def"):
        return _is_accepted(found.inline_array_def.array_type, declared.inline_array_def.array_type)
    if kinds == ("inline_map_def", "inline_map_def"):
        pairs = found.inline_map_def, declared.inline_map_def
        return _is_accepted(*(each.key_type for each in pairs)) and _is_accepted(*(each.value_type for each in pairs))
    if "struct_def_id" in kinds:
        return False
    # The worker converts between JSON and native containers.
    types = [_JSON_OF.get(kind or "", each.primitive_type) for kind, each in zip(kinds, (found, declared), strict=True)]
    return (
        types[0] == types[1]
        or types == [VariableType.INT, VariableType.DOUBLE]
        or (types[1] == VariableType.STR and types[0] in _TEXT_SOURCES)
    )


def _python_type(definition: TypeDefinition) -> Any:
    """Returns the Python annotation for values of this type; for a struct, the name of its StructDef."""
    kind = definition.WhichOneof("defined_type")
    if kind == "struct_def_id":
        return definition.struct_def_id.name
    if kind == "inline_array_def":
        return list[_python_type(definition.inline_array_def.array_type)]  # type: ignore[misc]
    if kind == "inline_map_def":
        types = definition.inline_map_def
        return dict[_python_type(types.key_type), _python_type(types.value_type)]  # type: ignore[misc]
    return to_type(definition.primitive_type)


def _check_type(variable: VariableDef, parameter: Parameter, is_decorated: bool) -> None:
    """Raises TaskSchemaMismatchException if a parameter does not accept the values of an input."""
    plain = unwrap_annotation(parameter.annotation)
    declared = variable.type_def
    kind = declared.WhichOneof("defined_type")
    if kind == "struct_def_id":
        if not (isinstance(plain, type) and is_lh_struct(plain)):
            name = declared.struct_def_id.name
            raise TaskSchemaMismatchException(
                f"Parameter '{parameter.name}' expected a @lh_struct_def class for struct '{name}'"
            )
        return
    try:
        found = contract_type(parameter.annotation if is_decorated else plain, is_decorated)
    except ValueError:
        found = TypeDefinition()
    found_kind = found.WhichOneof("defined_type")
    if kind in _JSON_OF:
        # The published client does not support native containers, so its programs use dict[str, Any].
        matches = found_kind == kind or plain == dict[str, Any]
    elif found_kind in _JSON_OF:
        matches = declared.primitive_type == _JSON_OF[found_kind]
    else:
        matches = found_kind == "primitive_type" and declared.primitive_type == found.primitive_type
    if not matches:
        raise TaskSchemaMismatchException(
            f"Parameter types do not match for '{parameter.name}', expected: {_python_type(declared)} got: {plain}"
        )
