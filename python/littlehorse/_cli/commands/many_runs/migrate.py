"""`lh runs migrate`: moves running WfRuns to another version of their WfSpec, one first, then the others."""

from __future__ import annotations

import argparse
from dataclasses import replace
from typing import TYPE_CHECKING

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.many_runs import repair
from littlehorse._cli.commands.runs.filters import search_request
from littlehorse._cli.display.output import CommandResult, Table
from littlehorse._cli.errors import CliError
from littlehorse._cli.lookup import get_wf_spec
from littlehorse._cli.parser import add_override
from littlehorse._connection.admin.admin_pb2 import CreateRepairRequest
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse.model import PutWorkflowMigrationPlanRequest, WfSpec

if TYPE_CHECKING:
    from littlehorse._operations.migrate.planning import Migration


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh runs migrate`."""
    parser.description = (
        "Move open runs from one version of their workflow to another. Steps are matched by what they do. The server "
        "moves one run first and waits; `lh repairs continue` moves the rest."
    )
    parser.add_argument("wf_spec", metavar="WORKFLOW", help="name of the workflow")
    parser.add_argument("--from", dest="old", required=True, type=_version, metavar="VERSION", help="e.g. 0.1")
    parser.add_argument("--to", dest="new", type=_version, metavar="VERSION", help="e.g. 0.2 (default: the latest)")
    parser.add_argument(
        "--step",
        action="append",
        default=[],
        type=_renamed_step,
        metavar="OLD=NEW",
        help="names of a step in the two versions, as the plan shows them; OLD= leaves it out of the plan; repeatable",
    )
    parser.add_argument("--plan-only", action="store_true", help="store and show the plan, but move no run")
    parser.add_argument("--rescue", action="store_true", help="also rescue the failed runs of a Python workflow")
    add_override(parser, "also move the runs that people have signed")
    repair.add_run_filters(parser)
    parser.set_defaults(status=None)


def migrate(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Stores a migration plan, and creates a repair that applies it."""
    from littlehorse._operations.migrate.planning import fetch_migration  # slow to import
    from littlehorse._operations.migrate.stored_plans import store
    from littlehorse._runs.fallback.names import is_python

    old = get_wf_spec(connection, arguments.wf_spec, *arguments.old)
    new = get_wf_spec(connection, arguments.wf_spec, *(arguments.new or (None, None)))
    if old.id == new.id:
        version = f"{old.id.major_version}.{old.id.revision}"
        raise CliError(f"Workflow {old.id.name} {version} is both the source and the target of the migration.")
    try:
        migration = fetch_migration(connection.call, old, new, dict(arguments.step))
    except ValueError as error:
        raise CliError(f"{error}. See --step in `lh runs migrate --help`.") from error
    plan = store(connection.call, migration)
    table = (
        _python_table(old, migration) if is_python(old) or is_python(new) else _plan_table(old, new, migration.request)
    )
    if arguments.plan_only:
        return CommandResult(plan, [table], f"Stored the migration plan {migration.request.name}.")
    request = CreateRepairRequest(
        wf_spec=arguments.wf_spec,
        does="migrate",
        plan=migration.request.name,
        rescues=arguments.rescue,
        overrides_signatures=arguments.override_signatures,
        node=arguments.node,
        search=search_request(connection, arguments),
        rate=arguments.rate,
    )
    result = repair.create_and_try(connection, request)
    return replace(result, blocks=[table, *result.blocks])


def _plan_table(old: WfSpec, new: WfSpec, plan: PutWorkflowMigrationPlanRequest) -> Table:
    """Lists the steps thread by thread, in the order of the program. The names of steps repeat in other threads."""
    from littlehorse._runs.step_order import steps_of  # slow to import

    table = Table(["THREAD", "STEP", "BECOMES"], complete=["STEP", "BECOMES"])
    targets = set()
    for name in _threads_of(old):
        entry = plan.thread_migrations.get(name)
        for step in steps_of(old.thread_specs[name]):
            if entry is None:
                table.rows.append([name, step, "(the thread stays on the old version)"])
            elif step in entry.node_migrations:
                target = entry.node_migrations[step].new_node_name
                targets.add((entry.new_thread_name, target))
                table.rows.append([name, step, target])
            else:
                table.rows.append([name, step, "(runs move when they reach the next step)"])
    for name in _threads_of(new):
        added = [step for step in steps_of(new.thread_specs[name]) if (name, step) not in targets]
        table.rows += [[name, "(new)", f"{step} (runs that are past it do not execute it)"] for step in added]
    return table


def _python_table(old: WfSpec, migration: Migration) -> Table:
    """Lists the steps of a Python workflow with their lines."""
    table = Table(["STEP", "BECOMES"], complete=["STEP", "BECOMES"])
    for pair in migration.pairs:
        table.rows.append(
            [pair.old, f"{pair.new} (runs do not move here: {pair.obstacle})" if pair.obstacle else pair.new]
        )
    later = "(runs do not move here)" if is_resumable(old) else "(runs move when they reach the next step)"
    table.rows += [[step, later] for step in migration.unmatched]
    passed = "runs that are past it do not execute it" + (", except in a handler" if is_resumable(old) else "")
    table.rows += [["(new)", f"{step} ({passed})"] for step in migration.added]
    return table


def _threads_of(wf_spec: WfSpec) -> list[str]:
    return sorted(wf_spec.thread_specs, key=lambda name: (name != wf_spec.entrypoint_thread_name, name))


def _renamed_step(text: str) -> tuple[str, str]:
    old, separator, new = text.partition("=")
    if not old or not separator:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form OLD=NEW")
    return old, new


def _version(text: str) -> tuple[int, int]:
    major, _, revision = text.partition(".")
    if not (major.isascii() and major.isdecimal() and revision.isascii() and revision.isdecimal()):
        raise argparse.ArgumentTypeError(f"{text!r} is not a version like 0.1")
    return int(major), int(revision)
