"""Shows a step that computes for a Python workflow as the call of a function, without the task that carries it.

A computing task is the built-in task by which a worker executes workflow code. Its input `operation` names the code,
and `values` has the arguments. It is either an activation or, in WfSpecs of earlier releases, one function call.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from copy import copy
from dataclasses import replace
from typing import Any

from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse._runs.fallback.names import queue_title
from littlehorse._runs.story.model import NamedValue, Task
from littlehorse._runs.story.python_values import readable
from littlehorse._values.passing.saved_rows import without_placeholder
from littlehorse.model import TaskRun, VariableValue, VarNameAndVal
from littlehorse.utils import extract_value, to_variable_value


def as_call(task: Task, title: str) -> Task:
    """Returns a computing task under the title of its step, with arguments and result; any other task as it is."""
    inputs = {input.name: input.value for input in task.inputs}
    if not is_computing(task.name, inputs):
        return task
    if _is_activation(inputs["operation"]):
        attempts = tuple(replace(it, output=None) for it in task.attempts)
        return replace(task, name=title, task_def=task.name, inputs=(), attempts=attempts)
    attempts = tuple(it if it.output is None else replace(it, output=_result(it.output)) for it in task.attempts)
    return replace(task, name=title, task_def=task.name, inputs=_arguments(**inputs), attempts=attempts)


def task_run_as_call(run: TaskRun) -> TaskRun:
    """Like `as_call`, but for a TaskRun of the contract, which gets the title of its queue."""
    inputs = {input.var_name: input.value for input in run.input_variables}
    if not is_computing(run.task_def_id.name, inputs):
        return _without_placeholder(run)
    shown = copy(run)
    shown.task_def_id.name = queue_title(run.task_def_id.name)
    del shown.input_variables[:]
    if _is_activation(inputs["operation"]):
        for attempt in shown.attempts:
            attempt.ClearField("output")
        return shown
    shown.input_variables.extend(VarNameAndVal(var_name=it.name, value=it.value) for it in _arguments(**inputs))
    for attempt in shown.attempts:
        if attempt.HasField("output"):
            attempt.output.CopyFrom(_result(attempt.output) or VariableValue())
    return shown


def _without_placeholder(run: TaskRun) -> TaskRun:
    if not run.attempts:
        return run
    output = run.attempts[-1].output
    if without_placeholder(output) is output:
        return run
    shown = copy(run)
    shown.attempts[-1].output.Clear()
    return shown


def is_computing(task_def: str, inputs: Iterable[str]) -> bool:
    """Returns whether a TaskDef with inputs of these names computes for Python workflows."""
    return task_def.endswith(COMPUTING_TASK) and set(inputs) == {"operation", "values"}


def is_activation(run: TaskRun) -> bool:
    """Returns whether a TaskRun executes the code of a resumable WfSpec."""
    inputs = {input.var_name: input.value for input in run.input_variables}
    return is_computing(run.task_def_id.name, inputs) and _is_activation(inputs["operation"])


def _is_activation(operation: VariableValue) -> bool:
    """Returns whether a computing task names the code of a resumable WfSpec, and no call."""
    # The JSON of a call always lists the keywords of its arguments (see `_arguments`).
    return '"keywords"' not in operation.str


def _arguments(operation: VariableValue, values: VariableValue) -> tuple[NamedValue, ...]:
    given = extract_value(values)
    if not isinstance(given, list):  # masked
        return (NamedValue("arguments", values),)
    keywords = json.loads(operation.str)["keywords"]
    names = [f"argument {number + 1}" for number in range(len(given) - len(keywords))]
    return tuple(map(NamedValue, (*names, *keywords), (readable(to_variable_value(it)) for it in given)))


def _result(output: VariableValue) -> VariableValue | None:
    content: Any = extract_value(output)
    if not isinstance(content, dict):  # masked
        return output
    return readable(to_variable_value(content["value"])) if "value" in content else None
