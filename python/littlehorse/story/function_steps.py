"""Shows a step that computes for a Python workflow as the call of a function, without the task that carries it."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

from littlehorse.model import VariableValue
from littlehorse.spec_extensions import COMPUTING_TASK
from littlehorse.story.model import Attempt, NamedValue, Task
from littlehorse.story.python_values import readable
from littlehorse.utils import extract_value, to_variable_value


def as_call(task: Task, title: str) -> Task:
    """Returns a computing task under the title of its step, with arguments and result; any other task as it is."""
    inputs = {input.name: input.value for input in task.inputs}
    if not task.name.endswith(COMPUTING_TASK) or inputs.keys() != {"operation", "values"}:
        return task
    attempts = tuple(map(_with_result, task.attempts))
    return replace(task, name=title, task_def=task.name, inputs=_arguments(**inputs), attempts=attempts)


def _arguments(operation: VariableValue, values: VariableValue) -> tuple[NamedValue, ...]:
    given = extract_value(values)
    if not isinstance(given, list):  # masked
        return (NamedValue("arguments", values),)
    keywords = json.loads(operation.str)["keywords"]
    names = [f"argument {number + 1}" for number in range(len(given) - len(keywords))]
    return tuple(map(NamedValue, (*names, *keywords), (readable(to_variable_value(it)) for it in given)))


def _with_result(attempt: Attempt) -> Attempt:
    output: Any = None if attempt.output is None else extract_value(attempt.output)
    if not isinstance(output, dict):  # none yet, or masked
        return attempt
    return replace(attempt, output=readable(to_variable_value(output["value"])) if "value" in output else None)
