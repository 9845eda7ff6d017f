"""Converts the inputs of a task to the arguments of its function, which may be older or newer than the task."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from inspect import Parameter
from typing import TYPE_CHECKING, Any

import grpc

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.exceptions import SerdeException
from littlehorse.logs import Log
from littlehorse.model.common_enums_pb2 import LHErrorType, TaskStatus
from littlehorse.model.common_wfspec_pb2 import VariableDef
from littlehorse.model.service_pb2 import ReportTaskRun, ScheduledTask
from littlehorse.model.task_def_pb2 import TaskDef
from littlehorse.model.task_run_pb2 import VarNameAndVal
from littlehorse.utils import extract_value
from littlehorse.values.converter.type_hints import value_reader
from littlehorse.worker.reports import new_report, set_error
from littlehorse.worker.task_definition import input_name

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker", former="LHTaskWorker")

_PAUSE_SECONDS_PER_ATTEMPT = 0.05
_PAUSE_SECONDS_MAX = 2.0
"""Pause before a task is handed back. The hundred returns that the server allows then last almost three minutes."""


class TaskArguments:
    """The parameters of a function, without its context, for the tasks of a TaskDef that matches them (PY-33a)."""

    def __init__(self, parameters: Sequence[Parameter], task_def: TaskDef) -> None:
        self._parameters = parameters
        self._readers = [value_reader(parameter.annotation) for parameter in parameters]
        self._task_def = task_def
        # Number of parameters that were compared with the TaskDef. It may gain further inputs while the worker runs.
        self._checked = min(len(parameters), len(task_def.input_vars))

    def read(self, variables: Sequence[VarNameAndVal]) -> list[Any]:
        """Returns a value for each parameter.

        Raises SerdeException for a value that cannot be converted, and ValueError if their number is wrong.
        """
        if unusable := self._unusable(variables):
            raise ValueError(f"The function has no parameter for the input {', '.join(unusable)}")
        arguments = []
        for position in range(self._matching(variables)):
            variable = variables[position]
            try:
                arguments.append(self._readers[position](variable.value))
            except Exception as error:
                if not variable.masked:
                    raise
                kind = type(error).__name__  # the message may quote the value
                raise SerdeException(f"The masked input {variable.var_name} cannot be converted ({kind})") from None
        return arguments + [self._default(position) for position in range(len(arguments), len(self._parameters))]

    def may_need_newer_function(self, variables: Sequence[VarNameAndVal]) -> bool:
        """Returns whether a task has an input that the function cannot take, and that is not known to be a default."""
        return len(variables) > self._checked and bool(self._unusable(variables))

    async def hand_back_if_newer(self, task: ScheduledTask, client: LittleHorseAsyncStub) -> ReportTaskRun | None:
        """Returns the report that leaves a task to a worker with a newer function; None if `read` decides.

        Ignoring the input would silently do something else than the caller has requested.
        """
        try:
            timeout = settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS
            self._task_def = await client.GetTaskDef(self._task_def.id, timeout=timeout)
        except grpc.RpcError as error:
            _log.about(task).warning("the TaskDef cannot be read again: %s", error)
        else:
            if len(task.variables) > len(self._task_def.input_vars):
                return None
        if not (unusable := self._unusable(task.variables)):
            return None
        text = f"The function of this worker has no parameter {', '.join(unusable)}: the task needs a newer worker"
        _log.about(task).warning("%s", text)
        await asyncio.sleep(min(task.attempt_number * _PAUSE_SECONDS_PER_ATTEMPT, _PAUSE_SECONDS_MAX))
        report = new_report(task)
        set_error(report, TaskStatus.TASK_FAILED, LHErrorType.INTERNAL_ERROR, text)  # uses up no retry (04/TW-55a)
        return report

    def _matching(self, variables: Sequence[VarNameAndVal]) -> int:
        """Returns the number of inputs that have a parameter. Those that were added later need one of their name."""
        count, most = self._checked, min(len(variables), len(self._parameters))
        while count < most and variables[count].var_name == input_name(self._parameters[count]):
            count += 1
        return min(count, most)

    def _unusable(self, variables: Sequence[VarNameAndVal]) -> list[str]:
        """Returns the names of the inputs without a parameter, except those that have their default."""
        if len(variables) <= self._checked:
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
        if not declared or not declared[0].HasField("default_value"):
            raise ValueError(f"The task has no input for the parameter {parameter.name}")
        return self._readers[position](declared[0].default_value)


def _is_default(variable: VarNameAndVal, declared: VariableDef) -> bool:
    return declared.HasField("default_value") and extract_value(variable.value) == extract_value(declared.default_value)
