"""`lh tasks start`: executes one task without a workflow of its own."""

from __future__ import annotations

import argparse

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs import start as run
from littlehorse._cli.display.output import CommandResult
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.start_options import add_key_arguments
from littlehorse._cli.parser import Assignments, whole_number
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.function_steps import is_computing
from littlehorse._values.readers.durations import parse_duration
from littlehorse.model import TaskDef, TaskDefId
from littlehorse.utils import extract_value


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh tasks start`."""
    parser.description = (
        "Execute one task on a worker. It is a run of the workflow task-TASK, so `lh runs describe` and `lh runs "
        "rescue` work as for all runs."
    )
    parser.add_argument("task_def", metavar="TASK", help="name of the task")
    parser.add_argument("--var", action=Assignments, default=[], metavar="NAME=VALUE", help="an input; repeatable")
    parser.add_argument("--input", metavar="JSON|FILE", help=run.INPUT_HELP)
    run.add_file_argument(parser)
    add_key_arguments(parser)
    parser.add_argument(
        "--retries",
        type=whole_number,
        metavar="N",
        help="how many times the server retries it after a failure (default: the task's own, else 0)",
    )
    parser.add_argument(
        "--timeout",
        type=parse_duration,
        metavar="TIME",
        help="how long each attempt may take, e.g. 10m (default: the task's own, else 60s)",
    )
    parser.add_argument("--delay", type=parse_duration, default=0, metavar="TIME", help="wait first, e.g. 30s, 10m, 2h")
    parser.add_argument(
        "--expires", type=parse_duration, metavar="TIME", help="fail unless a worker takes it within this time"
    )
    until = parser.add_mutually_exclusive_group()
    until.add_argument(
        "--wait", action="store_true", help="wait until it ends; the exit code is 0 only if it succeeded"
    )
    until.add_argument("--follow", action="store_true", help=run.FOLLOW_HELP)
    parser.set_defaults(parent=None, awaited=[], event=None, start_delay=None)


def run_task(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Registers the WfSpec of the task if necessary, and starts a WfRun."""
    from littlehorse.durable.deploying.job_workflow import Job, register_job_workflow  # slow to import

    try:
        job = Job({}, arguments.retries, arguments.timeout, arguments.delay, expiry_seconds=arguments.expires)
    except ValueError as error:
        raise CliError(f"{error}.", exit_code=2) from error
    task_def: TaskDef = connection.call(RPC.GetTaskDef, TaskDefId(name=arguments.task_def))
    if is_computing(task_def.id.name, [input.name for input in task_def.input_vars]):
        raise CliError(
            f"{task_def.id.name} is a built-in step, which only its own Python workflow can schedule. "
            "Start that workflow with `lh runs start`."
        )
    _, request = register_job_workflow(connection.call, task_def, job)
    arguments.wf_spec, arguments.major, arguments.revision = (
        request.wf_spec_name,
        request.major_version,
        request.revision,
    )
    # The generated workflow takes options of this start, such as its delay, as further inputs.
    options = request.variables.keys() - {input.name for input in task_def.input_vars}
    arguments.var = [*arguments.var, *(f"{name}={extract_value(request.variables[name])}" for name in options)]
    return run.run(connection, arguments)
