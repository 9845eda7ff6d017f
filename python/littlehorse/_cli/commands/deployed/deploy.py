"""`lh deploy` and `lh rollback`: register the workflows, tasks and limits of a Python file.

Functions with `@workflow` and `@task` are registered with all that they use. The TaskDef `charge-card` that a workflow
of the builder uses is registered from the function `charge_card` of the same file, or from `TASKS["charge-card"]`.

The command has three routes. `_deploy_json` sends a WfSpec from a JSON file as it is. `_check` only reports what a
deployment would break. `deploy_module`, which `lh work --deploy` uses too, has these steps:

1. It compiles all workflows, and checks the decorated functions against the open runs. An error here changes nothing.
2. It registers the decorated functions with their limits and schedules, and then the workflows of the builder.
3. It stores the limits on variables, and with --prune deletes what the source no longer has.

In this module, `decorated` is the `Deployment` of the decorated functions, and `workflows` or `built` are the
`Workflow` objects of the builder.
"""

from __future__ import annotations

import argparse
import gc
import inspect
import logging
import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from types import ModuleType
from typing import TYPE_CHECKING, Any

from google.protobuf import json_format

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._cli.input import json_file
from littlehorse._cli.input.required import required_inputs
from littlehorse._cli.lookup import find
from littlehorse._cli.parser import add_override
from littlehorse._cli.user_code import output_to_stderr, with_user_location
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.workflow_release import RELEASE_SETTING, release_of_environment
from littlehorse.model import (
    GetLatestWfSpecRequest,
    PutWfSpecRequest,
    PutWorkflowEventDefRequest,
    TaskDefId,
    WfSpec,
    WfSpecIdList,
)

if TYPE_CHECKING:
    from littlehorse.durable.deploying.check.findings import Findings
    from littlehorse.durable.deploying.deployment import Deployment

# Usual names of a function that creates a workflow.
WORKFLOW_FUNCTIONS = ("get_workflow", "workflow")
_OBJECTS_PER_COLLECTION = 50_000
"""Number of new objects after which a deployment collects garbage. They take about 10 MB."""
_HEADINGS = ("KIND", "NAME", "VERSION")
_OVERRIDE = "use `lh deploy` with --force, and add --migrate to move their runs"
_PRUNE_NEEDS_APPLICATION = '--prune needs a whole Python source that has a name, as in application("shop").'


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh deploy`."""
    parser.add_argument(
        "source",
        metavar="FILE.py|MODULE[:NAME]",
        help="a file or module with workflows, or the name of one workflow in it; or FILE.json or - with a WfSpec",
    )
    _add_options(parser)
    parser.add_argument("--reset-release", action="store_true", help="deploy even if a higher release is in force")
    parser.set_defaults(goes_back=False)


def add_rollback_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh rollback`."""
    parser.description = (
        "Deploy code that a later deployment has superseded, such as an earlier release or a reverted commit. It is "
        "checked like any deployment. Open runs keep their versions."
    )
    parser.add_argument("source", metavar="FILE.py|MODULE[:NAME]", help="the code to go back to")
    _add_options(parser)
    parser.set_defaults(goes_back=True, reset_release=False)


def _add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--check", action="store_true", help="change nothing; exit with 1 if runs or callers would break"
    )
    parser.add_argument("--force", action="store_true", help="deploy even if that breaks open runs")
    parser.add_argument("--prune", action="store_true", help="delete what the application owns beyond this source")
    parser.add_argument(
        "--migrate", action="store_true", help="then move open runs to the new versions, where possible"
    )
    add_override(parser, "with --migrate, also move the runs that people have signed")


def deploy(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Registers the content of a file or module."""
    source = arguments.source
    if arguments.check and (arguments.force or arguments.migrate):
        raise CliError("--check changes nothing, so it excludes --force and --migrate.", 2)
    if arguments.override_signatures and not arguments.migrate:
        raise CliError("--override-signatures needs --migrate.", 2)
    if source == json_file.STANDARD_INPUT or source.lower().endswith(".json"):
        if arguments.check or arguments.migrate:
            raise CliError("--check and --migrate need a Python file or module.", 2)
        if arguments.prune:
            raise CliError(_PRUNE_NEEDS_APPLICATION, 2)
        if arguments.reset_release or arguments.goes_back:
            raise CliError("--reset-release and `lh rollback` need a Python file or module.", 2)
        return _deploy_json(connection, source)
    from littlehorse._cli.program import import_program

    drive, rest = os.path.splitdrive(source)  # a path on Windows may begin with `C:`
    location, _, name = rest.partition(":")
    if arguments.prune and name:
        raise CliError(_PRUNE_NEEDS_APPLICATION, 2)
    with output_to_stderr() if arguments.output == "json" else nullcontext():
        module = import_program(drive + location)
        resets_release = arguments.reset_release or arguments.goes_back
        if arguments.check:
            return _check(connection, source, module, name, arguments.prune, resets_release, arguments.goes_back)
        result = deploy_module(
            connection,
            source,
            module,
            name,
            is_forced=arguments.force,
            prunes=arguments.prune,
            resets_release=resets_release,
            goes_back=arguments.goes_back,
        )
    return _with_migrations(connection, result, arguments.override_signatures) if arguments.migrate else result


def _set_options(decorated: Deployment, prunes: bool, resets_release: bool, goes_back: bool) -> None:
    """Passes the options of the command to a deployment. Raises CliError."""
    if resets_release and not goes_back and decorated.release is None and release_of_environment() is None:
        raise CliError(f"--reset-release needs the new number in {RELEASE_SETTING}")
    decorated.prunes, decorated.resets_release, decorated.goes_back = prunes, resets_release, goes_back


def _findings(
    connection: Connection, decorated: Deployment, module: ModuleType, check: Callable[..., Findings]
) -> Findings:
    """Checks what deploying the decorated functions would break, such as open runs. Raises CliError."""
    from littlehorse._cli.access.command_config import CommandConfig
    from littlehorse.durable import TaskDefinition
    from littlehorse.durable.deploying.check.findings import Findings

    if decorated.prunes and not decorated.applications:
        raise CliError(_PRUNE_NEEDS_APPLICATION, 2)
    if not (decorated.tasks or decorated.workflows or decorated.applications or decorated.source.limits):
        return Findings()
    served = [each.name for each in vars(module).values() if isinstance(each, TaskDefinition)]
    served += listed_tasks(module)
    with _refusals(module.__name__, module):
        return check(CommandConfig(connection.settings), served=served)


def _check(
    connection: Connection,
    source: str,
    module: ModuleType,
    only: str,
    prunes: bool,
    resets_release: bool,
    goes_back: bool,
) -> CommandResult:
    """Reports what a deployment would do to open runs."""
    built, decorated = _definitions(source, module, only)
    _set_options(decorated, prunes, resets_release, goes_back)
    _compile_builder(source, module, built, decorated)
    findings = _findings(connection, decorated, module, partial(decorated.check, is_required=True))
    findings.notes += (f"Workflow {each.name} was not checked, because the builder stores no schemas" for each in built)
    breaking_changes: list[Any] = [
        {"workflow": it.workflow, "version": it.version, "openRuns": it.open_runs, "usedBy": it.use}
        | ({"application": it.application} if it.application else {})
        | it.problem._asdict()
        for it in findings.breaking_changes
    ]
    findings.notes += findings.changes
    with _refusals(source, module):
        findings.notes += _masked_columns()
    content = struct_of({"harms": breaking_changes, "conflicts": findings.conflicts, "notes": findings.notes})
    lines = [*map(str, findings.breaking_changes), *findings.conflicts] or ["No open run or schedule would break."]
    return CommandResult(
        content, [], "\n".join([*lines, *findings.notes]), exit_code=int(bool(breaking_changes or findings.conflicts))
    )


def _with_migrations(connection: Connection, result: CommandResult, override_signatures: bool) -> CommandResult:
    """Moves the open runs of the registered workflows. The exit code is 1 if an unsigned run could not move."""
    from littlehorse._cli.commands.deployed.versions import migrate_all

    assert isinstance(result.message, WfSpecIdList)
    table, rows = migrate_all(connection, [id.name for id in result.message.results], override_signatures)
    registered = json_format.MessageToDict(result.message, always_print_fields_with_no_presence=True)
    content = struct_of(registered | {"migrations": rows})
    has_stayed = any(row["stayed"] > row["signed"] for row in rows)
    return CommandResult(content, [*result.blocks, *[table] * bool(rows)], result.note, int(has_stayed))


def _deploy_json(connection: Connection, path: str) -> CommandResult:
    """Registers a PutWfSpecRequest in protobuf's JSON, or a WfSpec as `lh workflows get --output json` prints it."""
    content = json_file.read_object(path)
    try:
        if "id" in content:
            spec = json_format.ParseDict(content, WfSpec())
            shared = (it for it in spec.ListFields() if it[0].name in PutWfSpecRequest.DESCRIPTOR.fields_by_name)
            request = PutWfSpecRequest(name=spec.id.name, **{field.name: value for field, value in shared})
        else:
            request = json_format.ParseDict(content, PutWfSpecRequest())
    except json_format.ParseError as error:
        raise CliError(f"{json_file.title(path)} is not a WfSpec: {str(error).splitlines()[0]}") from error
    spec = connection.call(RPC.PutWfSpec, request)
    return CommandResult(
        WfSpecIdList(results=[spec.id]), [Table(_HEADINGS, [_row(spec)])], _next_step(connection, spec)
    )


def _row(spec: WfSpec) -> list[str]:
    return ["workflow", spec.id.name, f"{spec.id.major_version}.{spec.id.revision}"]


def _next_step(connection: Connection, spec: WfSpec) -> str:
    return f"Next: lh runs start {spec.id.name} {required_inputs(connection, spec)}".rstrip()


def deploy_module(
    connection: Connection,
    source: str,
    module: ModuleType,
    only: str = "",
    *,
    has_workers: bool = False,
    is_forced: bool = False,
    is_dev: bool = False,
    prunes: bool = False,
    resets_release: bool = False,
    goes_back: bool = False,
) -> CommandResult:
    """Registers TaskDefs first, then WfSpecs, then limits. Unchanged definitions get no new version.

    `has_workers` says that the caller starts the workers, so the output does not suggest it. An edit that breaks open
    runs is a warning if the deployment `is_forced`, and otherwise raises CliError. If it `is_dev`, it replaces
    any definition.
    """
    logging.getLogger("littlehorse.workflow").setLevel(logging.WARNING)  # some mistakes are only warnings
    workflows, decorated = _definitions(source, module, only, is_dev)
    with _refusals(source, module):
        columns = _masked_columns()
    _set_options(decorated, prunes, resets_release, goes_back)
    with _rare_collections():
        result = _register(connection, source, module, workflows, decorated, is_forced=is_forced)
    next_step = "Next: lh tasks start TASK" if has_workers else f"Next: lh work {source}"
    return replace(result, note="\n".join([*columns, result.note or next_step]))


def _masked_columns() -> list[str]:
    """Returns a line that lists the masked columns of the program's tables, if there are any (03/E-4507)."""
    from littlehorse._values.classes import is_row_class
    from littlehorse._values.notes.program_source import program_modules
    from littlehorse._values.registry.hooks import orm

    values = (value for module in program_modules() for value in list(vars(module).values()))
    tables = {value for value in values if issubclass(type(value), type) and is_row_class(value)}
    columns = sorted(f"{cls.__name__}.{name}" for cls in tables for name in orm().encrypted_columns(cls))
    return [f"Masked columns: {', '.join(columns)}"] if columns else []


def _register(
    connection: Connection,
    source: str,
    module: ModuleType,
    workflows: list[Any],
    decorated: Deployment,
    *,
    is_forced: bool,
) -> CommandResult:
    """Registers the definitions. The note of the result has the command that starts a workflow, if there is one."""
    from littlehorse import create_task_def
    from littlehorse._cli.access.command_config import CommandConfig
    from littlehorse._cli.commands.deployed.redefinition import Redefinition
    from littlehorse.durable.deploying.stored_code import put_without_code
    from littlehorse.durable.deploying.stored_definitions import StoredDefinitions
    from littlehorse.workflow.registration import register_workflow

    is_dev = decorated.is_local
    config = CommandConfig(connection.settings)
    registered = WfSpecIdList()
    table = Table(_HEADINGS)
    # All workflows are compiled before the first is registered: if one raises, nothing has been registered.
    requests = _compile_builder(source, module, workflows, decorated)

    def report(name: str, call: Call = connection.call) -> WfSpec:
        """Adds a registered workflow to the output, and returns it."""
        spec: WfSpec = call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
        registered.results.append(spec.id)
        table.rows.append(_row(spec))
        return spec

    approve = partial(decorated.approve, override=_OVERRIDE, is_forced=is_forced, is_dev=is_dev)
    findings = _findings(connection, decorated, module, approve)
    for note in findings.notes:
        logging.getLogger("littlehorse.workflow").warning("%s", note)
    redefinition = Redefinition(connection, is_dev)
    redefinition.drop_retyped_events([*decorated.emitted_events, *_emitted_events(workflows)])
    with _refusals(source, module):
        plan = decorated.register(config, decorated.tasks if is_dev else findings.replaced_tasks)
    if plan.releases.is_superseded:
        return CommandResult(registered, [], "Nothing was deployed.")
    table.rows += [["task", name, ""] for name, task in sorted(decorated.tasks.items()) if not task.is_external]
    limits = decorated.limits.by_name.items() if plan.is_current else ()
    stored = StoredDefinitions(connection.call)
    stored.read_ahead(RPC.GetLatestWfSpec, (workflow.name for workflow in decorated.workflows))
    specs = [report(workflow.name, stored) for workflow in decorated.workflows][::-1]  # parents first
    table.rows += [["limit", name, ""] for name, limit in limits if not limit.is_variable]
    table.rows += [["schedule", key, ""] for key in decorated.schedules.keys if plan.is_current]
    for workflow, request in requests:
        for name in sorted(static_task_defs(request)):
            function = task_function(module, name)
            if function is not None:
                with with_user_location(f"The function of task {name}", module.__file__):
                    redefinition.register_task(name, partial(create_task_def, function, name, config))
                table.rows.append(["task", name, ""])
            elif find(connection, RPC.GetTaskDef, TaskDefId(name=name)) is None:
                raise CliError(
                    f"Workflow {request.name} uses task {name!r}, which is neither registered nor defined in "
                    f"{source}: add a function {name.replace('-', '_')}."
                )
        put = partial(put_without_code, config=config, timeout=None, application=decorated.source.application)
        put = partial(put, digest=plan.releases.recorded.get(("workflow", request.name), b""))
        redefinition.register_workflow(request.name, partial(register_workflow, workflow, config, None, put))
        specs.append(report(request.name))
    plan.store_limit_variables()
    table.rows += [["limit", name, ""] for name, limit in limits if limit.is_variable]
    if decorated.prunes:
        plan.prune()
    for change in plan.changes:
        print(change, file=sys.stderr)
    return CommandResult(registered, [table], _next_step(connection, specs[0]) if specs else "")


def _compile_builder(
    source: str, module: ModuleType, workflows: list[Any], decorated: Deployment
) -> list[tuple[Any, PutWfSpecRequest]]:
    """Compiles the workflows of the builder, and tells the deployment what the module has besides decorators."""
    from littlehorse.durable.applications import application_of
    from littlehorse.durable.deploying.limits import SourceModule
    from littlehorse.durable.limit import Limit
    from littlehorse.worker.task_definition import put_task_def_request

    functions = {name: it for task in decorated.tasks.values() for name, it in task.task_functions().items()}
    for name, function in {**functions, **listed_tasks(module)}.items():
        with with_user_location(f"The function of task {name}", module.__file__):
            put_task_def_request(function, name)  # records the function's signature for `thread.execute`
    requests = [(workflow, compile_workflow(workflow, module)) for workflow in workflows]
    tasks = {name for _, request in requests for name in static_task_defs(request) if task_function(module, name)}
    built = [("workflow", request.name) for _, request in requests] + [("task", name) for name in sorted(tasks)]
    limits = [value for value in vars(module).values() if isinstance(value, Limit)]
    application = application_of(module.__name__) or min(decorated.applications, default="")
    decorated.source = SourceModule(module.__name__, application, limits, built, [request for _, request in requests])
    with _refusals(source, module):
        _ = decorated.limits  # reading the property validates the limits
    return requests


def _emitted_events(workflows: Iterable[Any]) -> Iterator[PutWorkflowEventDefRequest]:
    for workflow in workflows:
        for event in workflow.workflow_events_to_register:
            yield event.to_put_workflow_event_def_request()


def listed_tasks(module: ModuleType) -> Mapping[str, Any]:
    """Returns the functions in `TASKS` of a module, by name. Raises CliError."""
    from littlehorse.worker.task_definition import task_def_name, task_methods

    tasks = getattr(module, "TASKS", {})
    if isinstance(tasks, Mapping):
        return tasks
    if isinstance(tasks, list | tuple):
        tasks = [it for each in tasks for it in task_methods(each) or [each]]
    if not isinstance(tasks, list) or not all(map(callable, tasks)):
        raise CliError("TASKS must be a list of functions, or map names to them: {'charge-card': charge_card}.")
    from littlehorse.durable import WorkflowDefinition

    with with_user_location("TASKS", module.__file__):
        return {task_def_name(each): each for each in tasks if not isinstance(each, WorkflowDefinition)}


def _module_values(module: ModuleType) -> list[Any]:
    """Returns the values of a module, with each decorated task in `TASKS` under its key. Raises CliError."""
    from littlehorse.durable import TaskDefinition

    listed = {name: it for name, it in listed_tasks(module).items() if isinstance(it, TaskDefinition)}
    for name, task in listed.items():
        if refusal := task.uncovered_by_limits(name):
            raise CliError(f"{refusal}.")
    others = [it for it in vars(module).values() if not (isinstance(it, TaskDefinition) and it.name in listed)]
    with with_user_location("TASKS", module.__file__):
        return others + [task.listed_as(name) for name, task in listed.items()]


def _definitions(source: str, module: ModuleType, name: str, is_dev: bool = False) -> tuple[list[Any], Deployment]:
    """Returns a module's workflows of the builder and its decorated functions, or the one with this name.

    Raises CliError if there are neither.
    """
    values = [getattr(module, name, None)] if name else _module_values(module)
    decorated = decorated_among(values, module, source, is_dev)
    is_empty = not decorated.tasks and not decorated.workflows
    if name:
        return [_as_workflow(values[0], source, module)] if is_empty else [], decorated
    found = workflows_in(module, source)
    if not found and is_empty:
        raise CliError(
            f"{source} contains no Workflow and no function {' or '.join(WORKFLOW_FUNCTIONS)}, nor one with @workflow."
        )
    return found, decorated


def decorated_among(values: Iterable[Any], module: ModuleType, source: str, is_dev: bool = False) -> Deployment:
    """Compiles the values of a module that are decorated functions. Raises CliError."""
    from littlehorse._cli.program import add_decorated_tasks, applications_of, require_unique_names
    from littlehorse.durable import TaskDefinition, WorkflowDefinition
    from littlehorse.durable.deploying.deployment import Deployment
    from littlehorse.worker.task_definition import task_methods

    values = list(values)
    listed = listed_tasks(module)
    everything = [*vars(module).values(), *listed.values()]
    applications = None if is_dev else applications_of(module, everything, bool(_builder_values(module)))
    definitions = [it for it in values if isinstance(it, TaskDefinition | WorkflowDefinition) or task_methods(it)]
    with _refusals(source, module), _rare_collections():
        deployment = Deployment(definitions, applications, is_local=is_dev)
    add_decorated_tasks(deployment, values, listed)
    require_unique_names(module, deployment, listed)
    with _refusals(source, module):
        _ = deployment.schedules  # reading the property validates the schedules
    return deployment


@contextmanager
def _rare_collections() -> Iterator[None]:
    """Lets the garbage collector run rarely, because it would search the lasting results of the compiler in vain."""
    thresholds = gc.get_threshold()
    gc.set_threshold(thresholds[0] and _OBJECTS_PER_COLLECTION)  # 0 means that the program has turned it off
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)


@contextmanager
def _refusals(source: str, module: ModuleType) -> Iterator[None]:
    """Converts exceptions to CliError. Those of the compiler and the deployment say where and what to do."""
    from littlehorse.durable import CompileError, DeploymentError

    with with_user_location(source, module.__file__):
        try:
            yield
        except (CompileError, DeploymentError) as error:
            first, *others = str(error).splitlines()
            raise CliError(first, details=others) from error


def workflows_in(module: ModuleType, source: str) -> list[Any]:
    """Returns the workflows of a module: its variables, or else the results of its usual functions."""
    return [_as_workflow(value, source, module) for value in _builder_values(module)]


def _builder_values(module: ModuleType) -> list[object]:
    from littlehorse import durable
    from littlehorse.workflow import Workflow

    found: list[object] = [value for value in vars(module).values() if isinstance(value, Workflow)]
    if found:
        return found
    functions = [function for name in WORKFLOW_FUNCTIONS if callable(function := getattr(module, name, None))]
    return [it for it in functions if it is not durable.workflow and not isinstance(it, durable.WorkflowDefinition)]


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
    """Returns the function of a TaskDef in a module, unless it has a decorator and is found by that."""
    from littlehorse.durable import TaskDefinition

    function = listed_tasks(module).get(name) or getattr(module, name.replace("-", "_"), None)
    return function if callable(function) and not isinstance(function, TaskDefinition) else None


def static_task_defs(request: PutWfSpecRequest) -> set[str]:
    """Returns the names of the TaskDefs that a workflow uses."""
    return {
        node.task.task_def_id.name
        for thread in request.thread_specs.values()
        for node in thread.nodes.values()
        if node.WhichOneof("node") == "task" and node.task.HasField("task_def_id")
    }
