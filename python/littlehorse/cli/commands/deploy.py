"""`lh deploy`: registers the workflows of a Python file, and the TaskDefs of the functions and the limits in that file.

The TaskDef `charge-card` that a workflow uses is registered from the function `charge_card` of the same file, or from
`TASKS["charge-card"]`.
"""

from __future__ import annotations

import argparse
import inspect
import logging
import os
from collections.abc import Callable
from types import ModuleType
from typing import Any

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.commands.run import required_inputs
from littlehorse.cli.display.output import CommandResult, Table
from littlehorse.cli.errors import CliError
from littlehorse.cli.lookup import find
from littlehorse.cli.user_code import import_source, with_user_location
from littlehorse.model import GetLatestWfSpecRequest, PutWfSpecRequest, TaskDefId, WfSpec, WfSpecIdList

# Usual names of a function that creates a workflow.
WORKFLOW_FUNCTIONS = ("get_workflow", "workflow")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh deploy`."""
    parser.add_argument(
        "source",
        metavar="FILE.py|MODULE[:NAME]",
        help="a file or module with workflows, or the name of one workflow in it",
    )


def deploy(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Registers TaskDefs first, then WfSpecs, then limits. Unchanged definitions get no new version."""
    from littlehorse import create_task_def, create_workflow_spec
    from littlehorse.cli.access.command_config import CommandConfig
    from littlehorse.limit import Limit
    from littlehorse.worker.task_definition import put_task_def_request

    logging.getLogger("littlehorse.workflow").setLevel(logging.WARNING)  # mistakes that are no errors
    module, workflows = _load(arguments.source)
    for name, function in getattr(module, "TASKS", {}).items():
        put_task_def_request(function, name)  # records the name, which `thread.execute(function)` uses
    config = CommandConfig(connection.settings)
    registered = WfSpecIdList()
    table = Table(["KIND", "NAME", "VERSION"])
    next_steps: list[str] = []
    # All workflows are compiled before the first is registered: if one raises, nothing has been registered.
    for workflow, request in [(workflow, compile_workflow(workflow, module)) for workflow in workflows]:
        for name in sorted(static_task_defs(request)):
            function = task_function(module, name)
            if function is not None:
                with with_user_location(f"The function of TaskDef {name}", module.__file__):
                    create_task_def(function, name, config)
                table.rows.append(["task-def", name, ""])
            elif find(connection, "GetTaskDef", TaskDefId(name=name)) is None:
                raise CliError(
                    f"Workflow {request.name} uses TaskDef {name!r}, which is neither registered nor defined in "
                    f"{arguments.source}: add a function {name.replace('-', '_')}."
                )
        create_workflow_spec(workflow, config)
        spec: WfSpec = connection.call("GetLatestWfSpec", GetLatestWfSpecRequest(name=request.name))
        stored = spec.id
        registered.results.append(stored)
        table.rows.append(["wf-spec", stored.name, f"{stored.major_version}.{stored.revision}"])
        next_steps.append(f"Next: lh run {stored.name} {required_inputs(spec)}".rstrip())
    for limit in [value for value in vars(module).values() if isinstance(value, Limit)]:
        connection.call_admin("PutLimit", limit.to_message())
        table.rows.append(["limit", limit.name, ""])
    return CommandResult(registered, [table], next_steps[0])


def _load(source: str) -> tuple[ModuleType, list[Any]]:
    """Imports the source; returns the module and its workflows. Raises CliError if there are none."""
    drive, rest = os.path.splitdrive(source)  # a path on Windows may begin with `C:`
    location, _, name = rest.partition(":")
    module = import_source(drive + location)
    if name:
        return module, [_as_workflow(getattr(module, name, None), source, module)]
    found = workflows_in(module, source)
    if not found:
        raise CliError(f"{source} contains no Workflow and no function {' or '.join(WORKFLOW_FUNCTIONS)}.")
    return module, found


def workflows_in(module: ModuleType, source: str) -> list[Any]:
    """Returns the workflows of a module: its variables, or else the results of its usual functions."""
    from littlehorse.workflow import Workflow

    found = [value for value in vars(module).values() if isinstance(value, Workflow)]
    if found:
        return found
    functions = [function for name in WORKFLOW_FUNCTIONS if callable(function := getattr(module, name, None))]
    return [_as_workflow(function, source, module) for function in functions]


def _as_workflow(value: Any, source: str, module: ModuleType) -> Any:
    from littlehorse.workflow import Workflow

    with with_user_location(source, module.__file__):
        workflow = value() if callable(value) and not inspect.signature(value).parameters else value
    if not isinstance(workflow, Workflow):
        raise CliError(f"{source} is neither a Workflow nor a function that creates one.")
    return workflow


def compile_workflow(workflow: Any, module: ModuleType) -> PutWfSpecRequest:
    """Compiles a workflow. Raises CliError that names the line of its error."""
    with with_user_location(f"Workflow {workflow.name}", module.__file__):
        request: PutWfSpecRequest = workflow.compile_repeatably()
        return request


def task_function(module: ModuleType, name: str) -> Callable[..., Any] | None:
    """Returns the function of a TaskDef in a module."""
    function = getattr(module, "TASKS", {}).get(name) or getattr(module, name.replace("-", "_"), None)
    return function if callable(function) else None


def static_task_defs(request: PutWfSpecRequest) -> set[str]:
    """Returns the names of the TaskDefs that a workflow uses."""
    return {
        node.task.task_def_id.name
        for thread in request.thread_specs.values()
        for node in thread.nodes.values()
        if node.WhichOneof("node") == "task" and node.task.HasField("task_def_id")
    }
