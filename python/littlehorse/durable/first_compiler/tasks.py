"""Defines the task functions for steps. Every worker has them, but few ever get a step, so they import nothing yet."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any

from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse.durable.definitions import WorkflowDefinition

_Step = Callable[[str, list[Any]], dict[str, Any]]


def _load(workflow: Callable[..., Any] | None) -> _Step:
    from littlehorse.durable.first_compiler.execution import executor_for

    return executor_for(workflow)


def step_function(definition: WorkflowDefinition[..., Any]) -> _Step:
    """Returns the function of the TaskDef `task_of_workflow`, for the steps that need the workflow's own code."""
    executor = functools.cache(functools.partial(_load, inspect.unwrap(definition.function)))

    def python_step(operation: str, values: list[Any]) -> dict[str, Any]:
        return executor()(operation, values)

    return python_step


_built_in_executor = functools.cache(functools.partial(_load, None))


def python_step(operation: str, values: list[Any]) -> dict[str, Any]:
    # Defined in the module, so that another process can import it. A docstring would change the TaskDef.
    return _built_in_executor()(operation, values)


BUILT_IN_STEPS: dict[str, Callable[..., Any]] = {COMPUTING_TASK: python_step}
"""The task functions that need no code of the user, by the names of their TaskDefs."""
