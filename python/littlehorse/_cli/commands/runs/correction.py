"""`lh variables set` and `lh runs rerun`: correct a variable of a WfRun, or rerun it from a step."""

from __future__ import annotations

import argparse

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.runs.start import split_assignment
from littlehorse._cli.display import show
from littlehorse._cli.display.output import CommandResult, struct_of
from littlehorse._cli.display.run_status import run_status
from littlehorse._cli.display.wait_reasons import obstacle
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.values import find_variable, parse_annotated, parse_wf_run_id
from littlehorse._cli.parser import Assignments, add_override, whole_number
from littlehorse._connection.admin.admin_pb2 import SetVariableRequest
from littlehorse._connection.reads import if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import correct
from littlehorse._operations import rerun as reruns
from littlehorse._operations.correct.effects import describe_tasks, latest_correction, unreached
from littlehorse._operations.correct.kept_values import kept_values
from littlehorse._operations.rerun.find_step import find_step
from littlehorse._operations.rerun.repeated_steps import describe_repeats, repeated_steps
from littlehorse._operations.rescue.requests import rescue_plan
from littlehorse._runs.declared.schemas import fetch_variable_schema, variable_schema
from littlehorse._runs.declared.variables import declared_variables
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.replays import lines_of
from littlehorse._runs.story.run_data import fetch_program, list_node_runs
from littlehorse._runs.versions import version_of_rerun
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    ERROR,
    EXCEPTION,
    HALTED,
    RUNNING,
    VariableDef,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)


def add_set_variable_arguments(variable: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh variables set`."""
    variable.add_argument("wf_run", metavar="RUN", help="id of the run (PARENT_CHILD for a child run)")
    variable.add_argument("name", metavar="NAME", help="name of the variable")
    value = variable.add_mutually_exclusive_group(required=True)
    value.add_argument("value", nargs="?", metavar="VALUE", help="the new value; lists and objects as JSON")
    value.add_argument("--null", action="store_true", help="set it to NULL")
    variable.add_argument(
        "--thread", type=whole_number, default=0, metavar="N", help="the thread that declares it (default: 0)"
    )
    add_override(variable, "even if a signed form covers the variable")
    variable.add_argument("--force", action="store_true", help="the same as --override-signatures")


def add_rerun_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs rerun`."""
    parser.add_argument("wf_run", metavar="RUN", help="id of the run, which stays as it is")
    parser.add_argument(
        "--from",
        dest="step",
        required=True,
        metavar="STEP",
        help="where the rerun begins: a step as `lh runs describe` names it, LINE or FILE:LINE of a Python "
        "workflow, or THREAD:POSITION for one round of a loop",
    )
    parser.add_argument(
        "--var",
        action=Assignments,
        default=[],
        metavar="NAME=VALUE",
        help="a new value to use from that step on; repeatable",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="even if that repeats other work, or keeps work that was undone; includes --override-signatures",
    )
    add_override(parser, "use other values after a signed form")
    parser.add_argument("--dry-run", action="store_true", help="only check it, and list the steps that would run again")
    parser.add_argument("--migrate", action="store_true", help="execute the latest version of the workflow")


def rerun(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Starts a new run that has the results of all steps before the chosen one."""
    wf_run_id = parse_wf_run_id(arguments.wf_run)
    try:
        step = find_step(connection.call, wf_run_id, arguments.step)
    except ValueError as error:
        raise CliError(str(error)) from error
    nodes = list_node_runs(connection.call, wf_run_id)
    original = if_permitted(lambda: connection.call(RPC.GetWfRun, wf_run_id), otherwise=None)
    status = None if original is None else original.status
    version = "" if original is None or arguments.migrate else version_of_rerun(connection.call, original.wf_spec_id)
    repeats = describe_repeats(nodes, step.thread_run_number, step.position, has_failed=status in (ERROR, EXCEPTION))
    variables = _rerun_values(connection, wf_run_id, step.thread_run_number, arguments.var)
    options = reruns.Options(
        variables=variables,
        force=arguments.force,
        migrate=arguments.migrate,
        override_signatures=arguments.override_signatures,
    )
    request = reruns.plan(wf_run_id, step, options)
    if arguments.dry_run:
        names = repeated_steps(nodes, step.thread_run_number, step.position)
        content = struct_of({"repeats": [node_title(name) for name in names]})
        repeated = "\n".join(repeats) or "The rerun would repeat no task, form or event."
        unchecked = if_permitted(
            lambda: reruns.check(connection.call, request), otherwise="You may not start this rerun."
        )
        return CommandResult(content, [], f"{version}\n{repeated}\n{unchecked}".strip())
    outcome = reruns.execute(connection.call, request)
    wf_run = outcome.run
    if outcome.replay_status is not None:
        repeats = [*repeats, *lines_of(outcome.replay_status)]
    note = f"Next: lh runs describe {run_name(wf_run.id)}"
    if status in (RUNNING, HALTED):
        note = (
            f"Run {arguments.wf_run} has not ended, so both runs can execute the same steps. "
            f"To end it: lh runs cancel {arguments.wf_run}\n{note}"
        )
    kept = [it for name in sorted(request.variables) for it in kept_values(connection.call, wf_run.wf_spec_id, name)]
    return CommandResult(
        wf_run,
        run_status(connection, wf_run, arguments.output, obstacle(connection, wf_run, arguments)),
        "\n".join([version, *kept, *outcome.warnings, *repeats, note]).lstrip(),
    )


def _rerun_values(connection: Connection, id: WfRunId, thread: int, texts: list[str]) -> dict[str, VariableValue]:
    """Parses the arguments of `--var`, which name variables of the step's thread or of the first one."""
    declared = declared_variables(connection.call, id, thread) if texts else {}
    if texts and thread:
        declared = declared_variables(connection.call, id) | declared
    values = {}
    for text in texts:
        name, mark, value = text.partition("=")
        if not mark:
            raise CliError(f"--var {text} has no value: write --var {name}=VALUE.", exit_code=2)
        values[name] = _parse(connection, id, declared, name, value)
    return values


def set_variable(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Corrects a variable, and says which tasks get the value, and how the run continues."""
    wf_run: WfRun = connection.call(RPC.GetWfRun, parse_wf_run_id(arguments.wf_run))
    request = SetVariableRequest(wf_run_id=wf_run.id, thread_run_number=arguments.thread, name=arguments.name)
    request.is_forced = arguments.force or arguments.override_signatures
    request.value.CopyFrom(VariableValue() if arguments.null else _value(connection, wf_run, arguments))
    variable = correct.execute(connection.call_admin, request)
    note = "Steps that start from now on use the new value"
    if wf_run.status == ERROR:
        note = rescue_plan(connection.call, wf_run.id).refusal or f"Next: lh runs rescue {arguments.wf_run}"
    elif wf_run.status == HALTED:
        note = f"Next: lh runs resume {arguments.wf_run}"
    correction = latest_correction(connection.call, wf_run.id, arguments.name, arguments.thread)
    tasks = describe_tasks(correction) + unreached(wf_run.id, correction, connection.call)
    if fetch_program(connection.call, wf_run.wf_spec_id) is not None:
        tasks.append(
            f"Only code that reads {arguments.name} from now on gets the new value. A function that already has it as "
            "an argument, a `for` loop over it that has begun, and values computed from it keep the old one."
        )
        note = note if wf_run.status in (ERROR, HALTED) else f"Next: lh runs describe {arguments.wf_run}"
    return CommandResult(
        variable,
        show.variable(variable, fetch_program(connection.call, variable.wf_spec_id)),
        "\n".join([*tasks, note]),
    )


def _value(connection: Connection, wf_run: WfRun, arguments: argparse.Namespace) -> VariableValue:
    declared = declared_variables(connection.call, wf_run.id, arguments.thread)
    return _parse(connection, wf_run.id, declared, arguments.name, arguments.value)


def _parse(
    connection: Connection, run: WfRunId, declared: dict[str, VariableDef], name: str, value: str
) -> VariableValue:
    """Parses the new value of a variable. Raises CliError."""
    if name not in declared:
        raise CliError(f"The run has no variable {name!r}; it has: {', '.join(declared) or 'none'}.")
    schema = fetch_variable_schema(connection.call, run, name)
    return parse_annotated(value, schema, declared[name].type_def, name, "variable", connection.struct_def)


def parse_bulk_correction(connection: Connection, wf_spec: WfSpec, assignment: str) -> tuple[str, VariableValue]:
    """Parses the argument of `--set`, which corrects many runs of a workflow. Raises CliError."""
    name, text = split_assignment(assignment, "--set")
    declared = find_variable(wf_spec, name).var_def.type_def
    schema = variable_schema(connection.call, wf_spec, name)
    return name, parse_annotated(text, schema, declared, name, "variable", connection.struct_def)
