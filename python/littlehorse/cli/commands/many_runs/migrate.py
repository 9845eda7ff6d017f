"""`lh migrate`: moves running WfRuns to another version of their WfSpec, one first, then the others."""

from __future__ import annotations

import argparse
from dataclasses import replace

from littlehorse.admin.admin_pb2 import CreateRepairRequest
from littlehorse.cli.access.connection import Connection
from littlehorse.cli.commands.many_runs import repair
from littlehorse.cli.commands.run import get_wf_spec
from littlehorse.cli.display.output import CommandResult, Table
from littlehorse.cli.errors import CliError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh migrate`."""
    parser.description = (
        "Move running WfRuns from an old version of their WfSpec to another one. Steps with the same purpose "
        "correspond. The server moves one WfRun first and waits; `lh repair continue` has it move the others."
    )
    parser.add_argument("wf_spec", metavar="WFSPEC", help="name of the WfSpec")
    parser.add_argument("--from", dest="old", required=True, type=_version, metavar="VERSION", help="e.g. 0.1")
    parser.add_argument("--to", dest="new", type=_version, metavar="VERSION", help="e.g. 0.2 (default: the latest)")
    parser.add_argument(
        "--step",
        action="append",
        default=[],
        type=_renamed_step,
        metavar="OLD=NEW",
        help="names of a step in the two versions, if they differ; OLD= leaves the step out of the plan; repeatable",
    )
    parser.add_argument("--plan-only", action="store_true", help="store and show the plan, but move no WfRun")
    repair.add_run_filters(parser)
    parser.set_defaults(status=None)


def migrate(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Stores a migration plan, and creates a repair that applies it."""
    from littlehorse.client.migration import plan_migration  # slow to import

    old = get_wf_spec(connection, arguments.wf_spec, *arguments.old)
    new = get_wf_spec(connection, arguments.wf_spec, *(arguments.new or (None, None)))
    if old.id == new.id:
        version = f"{old.id.major_version}.{old.id.revision}"
        raise CliError(f"WfSpec {old.id.name} {version} is already the version to move to.")
    try:
        migration = plan_migration(old, new, dict(arguments.step))
    except ValueError as error:
        raise CliError(f"{error}. See --step in `lh migrate --help`.") from error
    plan = connection.call("PutWorkflowMigrationPlan", migration.request)
    table = Table(["STEP", "BECOMES"], complete=["STEP", "BECOMES"])
    for thread in migration.request.thread_migrations.values():
        table.rows += [[before, node.new_node_name] for before, node in sorted(thread.node_migrations.items())]
    table.rows += [[step, "(WfRuns move when they reach the next step)"] for step in migration.unmatched]
    table.rows += [["(new)", f"{step} (WfRuns that are past it do not execute it)"] for step in migration.added]
    if arguments.plan_only:
        return CommandResult(plan, [table], f"Stored the migration plan {migration.request.name}.")
    request = CreateRepairRequest(
        wf_spec=arguments.wf_spec,
        does="migrate",
        plan=migration.request.name,
        node=arguments.node,
        search=repair.search_of(connection, arguments),
        rate=arguments.rate,
    )
    result = repair.create_and_try(connection, request)
    return replace(result, blocks=[table, *result.blocks])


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
