"""Implements the methods of tasks and workflows that need the compiler or a deployment.

Those layers import `definitions.py`, which therefore cannot import them. They are imported on first use, because a
client needs neither.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from littlehorse.config import LHConfig
    from littlehorse.durable.compiler import CompiledWorkflow
    from littlehorse.durable.definitions import AnyTask, AnyWorkflow


def compile_definition(workflow: AnyWorkflow) -> CompiledWorkflow:
    """Returns the WfSpec of a workflow, with the functions that execute it. Raises CompileError."""
    from littlehorse.durable.compiler import compile_workflow
    from littlehorse.durable.serving.worker import step_functions

    compiled = compile_workflow(workflow)
    assert compiled.code is not None
    return replace(compiled, steps=step_functions(workflow, compiled.code))


def task_functions(workflow: AnyWorkflow) -> Mapping[str, Callable[..., Any]]:
    """Returns the functions that workers execute for a workflow and its children. Raises CompileError."""
    from littlehorse.durable.deploying.deployment import Deployment

    return Deployment([workflow]).task_functions()


def store_options(task: AnyTask, config: LHConfig) -> None:
    """Stores the options of a task's jobs, unless a deployment has stored them."""
    from littlehorse.durable.deploying.job_options import store_unless_deployed

    store_unless_deployed(task, config)
