"""Converts the inputs of a task to the arguments of its function, which may be older or newer than the task.

Usually each input belongs to the parameter at its position. Otherwise, these cases apply:

* The function has reordered its parameters: they are read in the TaskDef's order, and `_positions` restores their own.
* The task has fewer inputs: the remaining parameters get their defaults, or else those of the TaskDef.
* The task has inputs that were added after the worker's start: each needs a parameter of its name. An input without one
  is ignored if it has its default, and otherwise the task is left to a newer worker (`require_parameters`).
* The last input is `BINDING_INPUT`, which says how the call was written: omitted arguments then stay `OMITTED`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from inspect import Parameter
from typing import TYPE_CHECKING, Any, NoReturn

import grpc

import littlehorse.worker.settings as settings
from littlehorse._definitions.calls import BINDING_INPUT, OMITTED, ArgumentBinding, is_omitted
from littlehorse._text.definition_names import folded_name
from littlehorse._values.compiled import converter_for
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.passing.conditions import has_only_bounds, has_validators, require_bounds
from littlehorse._values.passing.entrances import read_entering
from littlehorse._values.passing.factories import with_varying_defaults
from littlehorse._values.schemas.builder import is_completed_by_reader
from littlehorse.exceptions import SerdeException, TaskSchemaMismatchException
from littlehorse.logs import Log
from littlehorse.model.common_wfspec_pb2 import VariableDef
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.model.task_run_pb2 import VarNameAndVal
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.utils import extract_value
from littlehorse.worker.calling.activations import CannotExecute
from littlehorse.worker.calling.masked_texts import MASK, MaskedTexts
from littlehorse.worker.compatibility.written_calls import read_binding
from littlehorse.worker.task_definition import input_name

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker", former="LHTaskWorker")


def missing_masks(task: str, parameters: Iterable[str], masked: Iterable[str], task_def: TaskDef) -> str | None:
    """Describes the `masked` parameters or result of an external task that its TaskDef does not mask (02/E-3321)."""
    types = dict(zip(parameters, (input.type_def for input in task_def.input_vars), strict=False))
    types["return"] = task_def.return_type.return_type
    readable = sorted(name for name in types.keys() & masked if not types[name].masked)
    if not readable:
        return None
    return (
        f"The external task {task} cannot mask {', '.join(readable)}, because its TaskDef does not: "
        "add the mask in the program that executes it"
    )


def misplaced_parameters(declared: Sequence[str], task_def: TaskDef) -> Iterator[str]:
    """Describes the parameters that a TaskDef has at another position, in the spelling of any language (02/E-5332)."""
    deployed = [variable.name for variable in task_def.input_vars]
    for own, theirs in zip(declared, deployed, strict=False):
        if own == theirs:
            continue
        matching = [own] if own in deployed else [name for name in deployed if folded_name(name) == folded_name(own)]
        if matching and theirs not in matching:
            yield f"{own} has the position of {theirs}, and would arrive as that parameter"


def in_order_of(task_def: TaskDef, parameters: Sequence[Parameter]) -> list[Parameter]:
    """Returns parameters in the order of the inputs of a TaskDef: by name, and the remaining ones by position.

    Raises TaskSchemaMismatchException if an input has no parameter although a later input has one.
    """
    if all(input_name(each) == it.name for each, it in zip(parameters, task_def.input_vars, strict=False)):
        return list(parameters)
    named = {input_name(each): each for each in parameters}
    places = [named.pop(each.name, None) for each in task_def.input_vars]
    others = [each for each in parameters if not any(each is it for it in places)]
    places = [each or (others.pop(0) if others else None) for each in places]
    ordered = [each for each in places if each is not None]
    if None in places[: len(ordered)]:
        name = task_def.input_vars[places.index(None)].name
        raise TaskSchemaMismatchException(f"The function has no parameter for the input '{name}' of its TaskDef")
    return ordered + others


class BoundValues(list[Any]):
    """The value of each parameter, or OMITTED, in a task that says how its call was written."""

    def __init__(self, values: list[Any], argument_binding: ArgumentBinding, is_entrance: bool) -> None:
        super().__init__(values)
        self.argument_binding = argument_binding
        self.is_entrance = is_entrance


class TaskArguments:
    """The parameters of a function, without its context, for the tasks of a TaskDef that matches them (PY-33a).

    `is_decorated` says whether the function has `@task`, so that the bounds of its parameters are checked. With
    `is_entrance`, their validators are applied too (03/E-8050).
    """

    def __init__(
        self, parameters: Sequence[Parameter], task_def: TaskDef, is_decorated: bool = False, is_entrance: bool = False
    ) -> None:
        self._is_entrance = is_entrance
        self.of_entrances: TaskArguments | None = None
        """What reads the inputs of a job or of another program's call instead, if they have validators."""
        self._parameters = ordered = in_order_of(task_def, parameters)
        self._positions = None if ordered == list(parameters) else [ordered.index(each) for each in parameters]
        """For each parameter of the function, its index in `_parameters`; None if the two orders are the same."""
        self._readers = [_reader(parameter, is_decorated, is_entrance) for parameter in ordered]
        self.names = {input_name(each): it.name for each, it in zip(ordered, task_def.input_vars, strict=False)}
        """The TaskDef's names of the inputs, by those of the function."""
        self.with_factories = [at for at, each in enumerate(ordered) if is_completed_by_reader(each.annotation)]
        """The positions of the inputs whose classes may compute a default."""
        self._task_def = task_def
        # Number of parameters that were compared with the TaskDef. It may gain further inputs while the worker runs.
        self.checked_count = min(len(parameters), len(task_def.input_vars))
        self._usual_count = len(ordered) if self._positions is None else -1
        """The number of inputs that need neither defaults nor another order; -1 if they always have to be reordered."""

    def read(self, variables: Sequence[VarNameAndVal]) -> list[Any]:
        """Returns a value for each parameter.

        Raises SerdeException for a value that cannot be converted, and ValueError if their number is wrong.
        """
        argument_binding = None
        if variables and variables[-1].var_name == BINDING_INPUT:
            *variables, argument_binding = variables
        if (count := len(variables)) > self.checked_count:
            if unusable := self._unusable(variables):
                raise ValueError(f"The function has no parameter for the input {', '.join(unusable)}")
            count = self._matching(variables)
        arguments = []
        for position in range(count):
            variable = variables[position]
            try:
                is_given = argument_binding is None or not is_omitted(variable.value)
                arguments.append(self._readers[position](variable.value) if is_given else OMITTED)
            except Exception as error:
                _raise_unreadable(variable, error)
        if argument_binding is None and count == self._usual_count:
            return arguments
        for position in range(count, len(self._parameters)):
            is_optional = argument_binding is not None and self._parameters[position].default is not Parameter.empty
            arguments.append(OMITTED if is_optional else self._default(position))
        if self._positions is not None:
            arguments = [arguments[position] for position in self._positions]
        if argument_binding is None:
            return arguments
        try:
            return BoundValues(arguments, read_binding(argument_binding.value), self._is_entrance)
        except Exception as error:
            _raise_unreadable(argument_binding, error)

    def by_name(self, arguments: Sequence[Any], variables: Sequence[VarNameAndVal]) -> dict[str, Any]:
        """Returns the result of `read` by parameter, with MASK for each value that is masked or has a masked field."""
        masked = {at for at, each in enumerate(variables) if each.masked or MaskedTexts([each]).texts != []}
        pairs = zip(self._positions or range(len(self._parameters)), arguments, strict=False)  # a context may follow
        return {
            self._parameters[at].name: MASK if at in masked else argument
            for at, argument in pairs
            if argument is not OMITTED
        }

    def completed(self, variables: Sequence[VarNameAndVal], arguments: Sequence[Any]) -> dict[str, VariableValue]:
        """Returns the inputs for whose omitted fields a class has computed defaults, with these fields added.

        `arguments` is the result of `read`. A retry that reads the returned inputs gets the same arguments, even if a
        default is a new UUID each time (03/E-1762). Raises ValueError if it would not, and whatever the code of a class
        raises.
        """
        found = {}
        for at in (each for each in self.with_factories if each < self._matching(variables)):
            value = arguments[at if self._positions is None else self._positions.index(at)]
            if value is OMITTED:
                continue
            codec = full_codec_for(self._parameters[at].annotation)
            if (completed := with_varying_defaults(variables[at].value, value, codec)) is not None:
                if self._readers[at](completed) != value:
                    raise ValueError("a default does not arrive unchanged")
                found[variables[at].var_name] = completed
        return found

    def may_need_newer_function(self, variables: Sequence[VarNameAndVal]) -> bool:
        """Returns whether a task has an input that the function cannot take, and that is not known to be a default."""
        return len(variables) > self.checked_count and bool(self._unusable(variables))

    async def require_parameters(self, task: ScheduledTask, client: LittleHorseAsyncStub) -> None:
        """Raises CannotExecute if a task has a value for an input that only a newer function takes.

        Ignoring the input would silently do something else than the caller has requested, unless it has its default. An
        input that even the present TaskDef lacks is left to `read`.
        """
        try:
            timeout = settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
            self._task_def = await client.GetTaskDef(self._task_def.id, timeout=timeout)
        except grpc.RpcError as error:
            _log.about(task).warning("the TaskDef cannot be read again: %s", error)
        else:
            if len(_without_binding(task.variables)) > len(self._task_def.input_vars):
                return
        if not (unusable := self._unusable(task.variables)):
            return
        raise CannotExecute(f"A worker has no parameter {', '.join(unusable)}: the task needs a newer worker")

    def _matching(self, variables: Sequence[VarNameAndVal]) -> int:
        """Returns the number of inputs that have a parameter. Those that were added later need one of their name."""
        variables = _without_binding(variables)
        count, most = self.checked_count, min(len(variables), len(self._parameters))
        while count < most and variables[count].var_name == input_name(self._parameters[count]):
            count += 1
        return min(count, most)

    def _unusable(self, variables: Sequence[VarNameAndVal]) -> list[str]:
        """Returns the names of the inputs without a parameter, except those that have their default."""
        variables = _without_binding(variables)
        if len(variables) <= self.checked_count:
            return []
        declared = self._task_def.input_vars
        return [
            variables[position].var_name
            for position in range(self._matching(variables), len(variables))
            if position >= len(declared) or not _is_default(variables[position], declared[position])
        ]

    def _default(self, position: int) -> Any:
        parameter = self._parameters[position]
        if parameter.default is not Parameter.empty:
            return parameter.default
        declared = self._task_def.input_vars[position : position + 1]
        if not declared or not declared[0].HasField("default_value") or is_omitted(declared[0].default_value):
            raise ValueError(f"The task has no input for the parameter {parameter.name}")
        return self._readers[position](declared[0].default_value)


def _without_binding(variables: Sequence[VarNameAndVal]) -> Sequence[VarNameAndVal]:
    return variables[:-1] if variables and variables[-1].var_name == BINDING_INPUT else variables


def _raise_unreadable(variable: VarNameAndVal, error: Exception) -> NoReturn:
    if not variable.masked:
        raise error
    kind = type(error).__name__  # the message may quote the value
    raise SerdeException(f"The masked input {variable.var_name} cannot be converted ({kind})") from None


def _reader(parameter: Parameter, is_decorated: bool, is_entrance: bool) -> Callable[[VariableValue], Any]:
    converter = converter_for(parameter.annotation)
    read = converter.read if is_decorated else converter.read_plain
    is_validated = is_entrance and has_validators(parameter.annotation)

    def read_checked(value: VariableValue) -> Any:
        try:
            if is_validated and not is_omitted(value):
                return read_entering(value, parameter, read)
            require_bounds(argument := read(value), parameter)
        except ValueMismatch as mismatch:
            raise SerdeException(f"Invalid value of {mismatch}") from mismatch
        return argument

    return read_checked if is_validated or (is_decorated and has_only_bounds(parameter.annotation)) else read


def _is_default(variable: VarNameAndVal, declared: VariableDef) -> bool:
    if is_omitted(variable.value):
        return True
    if is_omitted(declared.default_value) and not declared.default_value.WhichOneof("value"):  # it is unknown
        return False
    return declared.HasField("default_value") and extract_value(variable.value) == extract_value(declared.default_value)
