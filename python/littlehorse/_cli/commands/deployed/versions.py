"""`lh workflows versions` and `lh deploy --migrate`: show what old versions still need, and move their runs."""

from __future__ import annotations

import argparse
import time
from collections.abc import Sequence
from functools import cache, partial
from typing import Any, NamedTuple

import grpc

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display.output import CommandResult, Table, struct_of
from littlehorse._cli.errors import CliError
from littlehorse._connection.admin.admin_pb2 import ChangeRepairRequest, CreateRepairRequest, GetRepairRequest, Repair
from littlehorse._connection.admin.repair_outcome import count_left_behind, is_signed_refusal
from littlehorse._connection.reads import all_results, if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._operations import repairs
from littlehorse._runs.fallback.names import queue_title
from littlehorse._runs.versions import Version, VersionsInUse, counted, workers_of
from littlehorse._values.schemas.comparison import Kind, differences
from littlehorse.model import GetLatestWfSpecRequest, SearchWfSpecRequest, WfSpec

_POLL_SECONDS = 0.3
_RUNS_PER_SECOND = 100
_NAMED_MAX = 5
"""Maximum number of runs that the output names among those that could not move."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declares the arguments of `lh workflows versions`."""
    parser.add_argument("workflow", nargs="?", default="", metavar="WORKFLOW", help="default: all versions in use")


def versions(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Lists versions with their runs and schedules, and with the tasks that they need."""
    name = arguments.workflow
    # Other workflows may use this workflow as a child, so all workflows are read. A caller without that permission
    # reads only the named workflow.
    in_use = if_permitted(partial(VersionsInUse, connection.call), None) or VersionsInUse(connection.call, [name])
    found = {it.spec.id.SerializeToString(): it for it in in_use.versions if name in ("", it.workflow)}
    search = SearchWfSpecRequest(name=name)
    ids = all_results(connection.call, RPC.SearchWfSpec, search) if name else [each.spec.id for each in found.values()]
    if name and not ids:
        raise CliError(f"There is no workflow {name}. To see what exists: lh workflows list")
    workers, rows = cache(partial(workers_of, connection.call)), list[dict[str, Any]]()
    # `complete` lists the columns that are never truncated to fit the screen.
    table = Table(
        ["WORKFLOW", "VERSION", "OPEN", "FAILED", "ALSO USED BY", "NEEDS"], complete=["NEEDS", "ALSO USED BY"]
    )
    for id in ids:
        version = found.get(id.SerializeToString()) or Version(WfSpec(id=id))
        needs = {queue: workers(queue) for queue in version.queues}
        failed = version.failed_runs
        parents = [f"{each.workflow} {each.number}" for each in version.parents]
        users = [*(f"schedule {each}" for each in version.schedules), *parents]
        texts = [queue_title(task) + (" (no worker)" if count == 0 else "") for task, count in needs.items()]
        table.rows.append(
            [id.name, version.number, f"{version.open_runs:,}", f"{failed:,}", ", ".join(users), ", ".join(texts)]
        )
        rows.append(
            {"workflow": id.name, "version": version.number, "openRuns": version.open_runs, "failedRuns": failed}
            | {"schedules": version.schedules, "parents": parents}
            | {"tasks": [{"name": task, "workers": count} for task, count in needs.items()]}
        )
    return CommandResult(struct_of({"versions": rows}), [table])


class _Migration(NamedTuple):
    """The move of the runs of one version."""

    old: Version
    new: Version
    outcome: Repair | str
    """The repair that moves them, or the reason why they stay."""


def migrate_all(
    connection: Connection, workflows: Sequence[str], override_signatures: bool = False
) -> tuple[Table, list[dict[str, Any]]]:
    """Moves the runs of all earlier versions to the latest ones, as far as they can move.

    Returns a table, and its rows as JSON data. Raises grpc.RpcError.
    """
    table, rows = Table(["WORKFLOW", "FROM", "TO", "MOVED", "STAYED"], complete=["STAYED"]), []
    started: list[_Migration] = []
    for old in VersionsInUse(connection.call, workflows).versions:
        new = Version(connection.call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=old.workflow)))
        if (old.open_runs or old.failed_runs) and old.spec.id != new.spec.id:
            started.append(_Migration(old, new, _start(connection, old.spec, new.spec, override_signatures)))
    for old, new, outcome in started:
        row: dict[str, Any] = {"workflow": old.workflow, "from": old.number, "to": new.number, "signed": 0}
        runs = old.open_runs + old.failed_runs
        if isinstance(outcome, str):
            row |= {"moved": 0, "stayed": runs, "reasons": [outcome]}
        else:
            repair = _finished(connection, outcome)
            # A run is "good" if it has accepted the migration. It is also pending if it still has threads on the old
            # version, and then it does not count as moved.
            others = [it for it in repair.results if it.result != "good" or it.is_pending]
            signed = [it.run for it in others if is_signed_refusal(it.text)][:_NAMED_MAX]
            others = [it for it in others if not is_signed_refusal(it.text)]
            reasons = [f"{it.run}: {it.text or 'it moves later'}" for it in others[:_NAMED_MAX]]
            if repair.signed:
                reasons.append(f"{repair.signed:,} signed ({', '.join(signed)}), which need --override-signatures")
            has_more = others[_NAMED_MAX:] or repair.signed > len(signed) or repair.state != "done"
            reasons += [f"see lh repairs show {repair.id}"] if has_more else []
            row["signed"] = repair.signed
            # A repair that has stopped early has not counted all runs. At least one run is reported for it, so that
            # the table shows the reasons.
            stayed = count_left_behind(repair) if repair.state == "done" else max(runs - repair.good, 1)
            row |= {"moved": repair.good - repair.pending, "stayed": stayed, "reasons": reasons, "repair": repair.id}
        stayed_text = f"{counted(row['stayed'], 'run')}: {'; '.join(row['reasons'])}" if row["stayed"] else ""
        table.rows.append([old.workflow, old.number, new.number, f"{row['moved']:,}", stayed_text])
        rows.append(row)
    return table, rows


def _start(connection: Connection, old: WfSpec, new: WfSpec, override_signatures: bool) -> Repair | str:
    """Creates the repair that moves the runs of a version. Returns the reason if there can be none."""
    from littlehorse._operations.migrate.planning import fetch_migration  # slow to import
    from littlehorse._operations.migrate.stored_plans import store

    before, after = (schemas_of(each).get("events", {}) for each in (old, new))
    for name in sorted(before.keys() & after.keys()):  # a run may hold an event that the new code misreads (03/E-1394)
        for each in (it for it in differences(before[name], after[name]) if it.kind in (Kind.REFUSED, Kind.DROPPED)):
            text = each.sentence(name, "the old code", "the new code")
            return f"they may hold an event of the old form: {text}. `lh runs migrate` moves those that have none"
    try:
        migration = fetch_migration(connection.call, old, new)
        store(connection.call, migration)
    except ValueError as error:
        return f"{error}. See --step in `lh runs migrate --help`"
    except grpc.RpcError as error:
        if error.code() not in (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.FAILED_PRECONDITION):
            raise
        return str(error.details())
    request = CreateRepairRequest(
        wf_spec=old.id.name,
        does="migrate",
        plan=migration.request.name,
        rate=_RUNS_PER_SECOND,
        overrides_signatures=override_signatures,
    )
    return repairs.create(connection.call_admin, request)


def _finished(connection: Connection, repair: Repair) -> Repair:
    """Continues a repair after its trial, and waits until it ends or stops."""
    # A repair "tries" one run, waits for confirmation when it has "tried", and then "works" on the other runs.
    while repair.state in ("tries", "tried", "works"):
        if repair.state == "tried":
            repairs.change(connection.call_admin, ChangeRepairRequest(id=repair.id, state="works"))
        time.sleep(_POLL_SECONDS)
        repair = connection.call_admin(RPC.GetRepair, GetRepairRequest(id=repair.id))
    return repair
